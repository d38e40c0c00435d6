"""Plays the operator of a Compose network, in seeded random steps.

After each start, the entrance must lead to the same chain, wallets and faucet, the replicas must have the
chain's hash rate, and each node must have its own name and number in the lab.
"""

import argparse
import base64
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

# The work of a block of `dev`, in ten seconds.
TOTAL_HASH_RATE = 209716
MAX_NODES = 4
SETTLE_SECONDS = 150
COMMAND_SECONDS = 600
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class WalkError(Exception):
    """A command has failed, or the network is not as it should be."""


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise WalkError(f"{what}: found {found!r}, expected {expected!r}")


def compose_tool() -> list[str]:
    plugin = subprocess.run(["docker", "compose", "version"], capture_output=True, check=False)
    return ["docker", "compose"] if plugin.returncode == 0 else ["docker-compose"]


class Project:
    """One Compose project, with the file in the root of a checkout."""

    def __init__(self, root: Path, image: str, name: str, port_prefix: int) -> None:
        self.root = root
        self.name = name
        self.port_prefix = port_prefix
        self.tool = compose_tool()
        self.password = ""
        inherited = {key: value for key, value in os.environ.items() if not key.startswith(("QUARRY_", "COMPOSE_"))}
        self.environment = inherited | {
            "COMPOSE_PROJECT_NAME": name,
            "COMPOSE_HTTP_TIMEOUT": str(COMMAND_SECONDS),
            "QUARRY_IMAGE": image,
            "QUARRY_PORT_PREFIX": str(port_prefix),
            "QUARRY_DASHBOARD_PORT": f"{port_prefix}0",
        }

    def run(self, *words: str) -> str:
        result = subprocess.run(
            words,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        if result.returncode != 0:
            raise WalkError(f"{' '.join(words)} failed:\n{result.stdout}{result.stderr}")
        return result.stdout

    def compose(self, *words: str) -> str:
        return self.run(*self.tool, "-f", str(self.root / "compose.yaml"), *words)

    def script(self, *words: str) -> str:
        return self.run(str(self.root / "deploy/network"), *words)

    def containers(self, service: str = "", status: str = "running") -> list[str]:
        filters = [f"--filter=label=com.docker.compose.project={self.name}"]
        if service:
            filters.append(f"--filter=label=com.docker.compose.service={service}")
        if status:
            filters.append(f"--filter=status={status}")
        return sorted(self.run("docker", "ps", "--all", "--format={{.Names}}", *filters).split())

    def rpc_in(self, container: str, method: str) -> Any:
        return json.loads(self.run("docker", "exec", container, "quarry", "rpc", method))

    def get(self, last_digit: int, path: str) -> bytes:
        with HTTP.open(f"http://127.0.0.1:{self.port_prefix}{last_digit}/{path}", timeout=30) as response:
            return bytes(response.read())

    def rpc(self, method: str, **params: object) -> Any:
        """Calls the default wallet behind the entrance."""
        credentials = base64.b64encode(f"lab:{self.password}".encode()).decode()
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port_prefix}8/wallet/",
            json.dumps({"id": 1, "method": method, "params": params}).encode(),
            {"Authorization": f"Basic {credentials}"},
        )
        with HTTP.open(request, timeout=30) as response:
            return json.load(response)["result"]


class Walk:
    def __init__(self, project: Project, seed: int, scratch: Path) -> None:
        self.project = project
        self.seed = seed
        self.random = random.Random(seed)
        self.scratch = scratch
        self.step = 0
        self.nodes = 3
        self.genesis = ""
        self.address = ""
        # Each start adds a wallet, so that older data cannot pass for the current one.
        self.wallets = {""}
        self.peer_ids: dict[str, str] = {}
        self.backup: tuple[Path, set[str], dict[str, str]] | None = None

    def say(self, text: str) -> None:
        print(f"walk: seed {self.seed}, step {self.step}: {text}", flush=True)

    def eventually(self, check: Callable[[], None]) -> None:
        deadline = time.monotonic() + SETTLE_SECONDS
        while time.monotonic() < deadline:
            try:
                return check()
            except (WalkError, OSError):
                time.sleep(2)
        return check()

    def run(self, steps: int) -> None:
        self.project.script("--no-build", "--num-nodes", str(self.nodes))
        node = self.project.containers("node")[0]
        self.project.password = self.project.run("docker", "exec", node, "cat", "/data/credentials/rpc-password").strip()
        self.genesis = self.project.rpc("getblockhash", height=0)
        self.address = self.project.rpc("getnewaddress")
        self.check_started()
        # Each round has every action, in another order.
        actions = [self.stop, self.kill, self.remove, self.remove, self.prune, self.reboot, self.down, self.save]
        actions += [self.restore, self.start, self.start, self.scale, self.scale, self.recreate, self.start_with_script]
        plan: list[Callable[[], None]] = []
        while len(plan) < steps:
            plan += self.random.sample(actions, len(actions))
        for action in [*plan[:steps], self.start]:
            self.step += 1
            action()

    def disturb(self, *command: str) -> None:
        """Applies a Docker command to one running container, most often the first replica."""
        replicas = self.project.containers("node")
        candidates = replicas[:1] * 3 + self.project.containers()
        # A seed's later choices must not depend on the number of containers.
        choice = self.random.random()
        if candidates:
            container = candidates[int(choice * len(candidates))]
            self.say(f"docker {' '.join(command)} {container}")
            self.project.run("docker", *command, container)

    def stop(self) -> None:
        self.disturb("stop")

    def kill(self) -> None:
        self.disturb("kill")

    def remove(self) -> None:
        self.disturb("rm", "--force")

    def prune(self) -> None:
        if stopped := self.project.containers(status="exited"):
            self.say(f"prune {' '.join(stopped)}")
            self.project.run("docker", "rm", *stopped)

    def reboot(self) -> None:
        order = random.Random(self.random.random())
        if running := self.project.containers():
            order.shuffle(running)
            self.say(f"reboot in the order {' '.join(running)}")
            self.project.run("docker", "kill", *running)
            self.project.run("docker", "start", *running)

    def down(self) -> None:
        self.say("down")
        self.project.compose("down")

    def save(self) -> None:
        self.say("back up")
        file = self.scratch / f"{self.seed}-{self.step}.tar.gz"
        self.project.script("--backup", str(file))
        self.backup = (file, set(self.wallets), dict(self.peer_ids))

    def restore(self) -> None:
        if self.backup is None:
            self.save()
        assert self.backup is not None
        file, wallets, peer_ids = self.backup
        self.say(f"restore {file.name}")
        self.project.script("--down", "--volumes")
        self.project.script("--no-build", "--restore", str(file), "--num-nodes", str(self.nodes))
        self.wallets = set(wallets)
        self.peer_ids = dict(peer_ids)
        self.check_started()

    def start(self, *flags: str) -> None:
        words = ["up", "--detach", "--no-build", "--scale", f"node={self.nodes}", *flags]
        self.say(" ".join(words))
        self.project.compose(*words)
        self.check_started()

    def start_with_script(self) -> None:
        self.say("deploy/network")
        self.project.script("--no-build", "--num-nodes", str(self.nodes))
        self.check_started()

    def scale(self) -> None:
        self.nodes = self.random.choice([count for count in range(1, MAX_NODES + 1) if count != self.nodes])
        self.start()

    def recreate(self) -> None:
        self.start("--force-recreate")

    def check_started(self) -> None:
        for check in (self.check_entrance, self.check_replicas, self.check_lab, self.add_wallet):
            self.eventually(check)

    def check_entrance(self) -> None:
        expect("the wallets", set(self.project.rpc("listwallets")), self.wallets)
        expect("the default wallet's address", self.project.rpc("getaddressinfo", address=self.address)["ismine"], True)
        expect("the genesis block", self.project.rpc("getblockhash", height=0), self.genesis)
        expect("the faucet's form", b"<form" in self.project.get(9, "faucet"), True)

    def check_replicas(self) -> None:
        replicas = self.project.containers("node")
        expect("the replicas", len(replicas), self.nodes)
        rates = [self.project.rpc_in(replica, "getminingstatus")["target_hashrate"] for replica in replicas]
        expect("the hash rate", round(sum(rates)), TOTAL_HASH_RATE)
        for replica in replicas:
            node = self.project.rpc_in(replica, "getnodeinfo")
            expect(f"the peer ID of {node['name']}", node["peerid"], self.peer_ids.setdefault(node["name"], node["peerid"]))

    def check_lab(self) -> None:
        nodes = json.loads(self.project.get(0, "api/status"))["nodes"]
        expect("the lab's names", [node["name"] for node in nodes], [f"node-{node['node']}" for node in nodes])
        expect("the lab's running nodes", sum(node["up"] for node in nodes), self.nodes)

    def add_wallet(self) -> None:
        name = f"step-{self.step}"
        if name not in self.project.rpc("listwallets"):
            self.project.rpc("createwallet", wallet_name=name, load_on_startup=True)
        self.wallets.add(name)


def play(options: argparse.Namespace, index: int, seed: int) -> bool:
    project = Project(options.root, options.image, f"quarry-test-walk-{options.port_prefix + index}", options.port_prefix + index)
    scratch = Path(tempfile.mkdtemp())
    walk = Walk(project, seed, scratch)
    try:
        # An interrupted run may have left its project.
        project.compose("down", "--volumes")
        walk.run(options.steps)
    except (WalkError, OSError) as error:
        print(project.compose("logs", "--no-color", "--tail", "10"))
        walk.say(f"FAILED: {error}")
        return False
    finally:
        project.compose("down", "--volumes", "--timeout", "1")
        shutil.rmtree(scratch)
    walk.say("passed")
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--image", required=True)
    parser.add_argument("--root", type=Path, default=Path(__file__).resolve().parents[2], help="the checkout with compose.yaml")
    parser.add_argument("--seeds", default="1,2,3", help="separated by commas; the walks run at the same time")
    parser.add_argument("--steps", type=int, default=30)
    parser.add_argument("--port-prefix", type=int, default=2760, help="that of the first walk")
    options = parser.parse_args()
    seeds = [int(seed) for seed in options.seeds.split(",")]
    with ThreadPoolExecutor(len(seeds)) as pool:
        walks = [pool.submit(play, options, index, seed) for index, seed in enumerate(seeds)]
    sys.exit(0 if all(walk.result() for walk in walks) else 1)


if __name__ == "__main__":
    main()
