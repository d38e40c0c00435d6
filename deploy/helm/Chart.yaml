apiVersion: v2
name: quarry
description: A private proof-of-work network of Quarry nodes, with a dashboard that controls it
type: application
version: 0.8.0
appVersion: "0.8.0"
# The first version that labels a StatefulSet's pods with their ordinals.
kubeVersion: ">=1.28.0-0"
