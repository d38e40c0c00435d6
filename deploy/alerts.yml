# Prometheus rules for one Quarry network. docs/reference/monitoring.md has the scrape jobs that they need.
groups:
  - name: quarry
    rules:
      - alert: QuarryChainStopped
        expr: min(quarry_chain_tip_age_seconds / quarry_chain_target_spacing_seconds) > 20
        for: 1m
        annotations:
          summary: "No node has seen a block for 20 block times; see `quarry network status`"
      - alert: QuarryEntranceClosed
        expr: up{job="quarry-entrance"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} leads to no node, so wallets, the faucet and guests are cut off"
      - alert: QuarryFaucetEmpty
        expr: quarry_faucet_empty{job="quarry-entrance"} == 1
        for: 2m
        annotations:
          summary: "The faucet at {{ $labels.instance }} cannot pay; send coins to the default wallet of node-1"
      - alert: QuarryFork
        expr: quarry_lab_fork_depth > 3
        for: 2m
        annotations:
          summary: "The nodes disagree about the last {{ $value }} blocks; see `quarry network status`"
      - alert: QuarryNodeDown
        expr: quarry_lab_node_up == 0
        for: 2m
        annotations:
          summary: "Node {{ $labels.number }} ({{ $labels.name }}) is down"
      - alert: QuarryNodeCondition
        expr: quarry_node_condition{job!="quarry-entrance", condition!~"alone|slow_blocks"}
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.condition }}; `quarry status` has the remedy"
      - alert: QuarryScrapeFailed
        expr: up{job="quarry-lab"} == 0
        for: 2m
        annotations:
          summary: "The lab at {{ $labels.instance }} does not respond, so a fork would go unnoticed"
