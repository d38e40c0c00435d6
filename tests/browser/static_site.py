"""Serves the result of `make site`, and makes links to its playground."""

import base64
import contextlib
import os
import sys
import tempfile
import zlib
from pathlib import Path

from harness import ROOT, free_port, serving

SITE = Path(os.environ.get("QUARRY_SITE", ROOT / "target/site"))
THOUSAND_NODES = "[network]\nnodes = 1000\nblock_time = '1s'\nlatency = '50ms'\n[end]\ntime = '24h'"


@contextlib.contextmanager
def serve_site():
    """Yields the site's URL, which has a sub-path."""
    assert (SITE / "index.html").exists(), "run `make site` first"
    with tempfile.TemporaryDirectory() as root:
        Path(root, "a course").symlink_to(SITE)
        port = free_port()
        server = [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", root, str(port)]
        with serving(["sh", "-c", 'exec "$@" > /dev/null 2>&1', "sh", *server], port):
            yield f"http://127.0.0.1:{port}/a%20course/"


def link(text):
    return "#text=" + base64.urlsafe_b64encode(zlib.compress(text.encode())).decode()


def compressed_size():
    """The bytes of all the playground's files, each compressed by itself."""
    files = [SITE / "index.html", *filter(Path.is_file, SITE.glob("assets/**/*"))]
    return sum(len(zlib.compress(file.read_bytes())) for file in files)
