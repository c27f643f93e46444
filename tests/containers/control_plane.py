"""Kubernetes without machines: the real API server, controllers and scheduler, on loopback."""

import json
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from runtime import GATEWAY
from support import TIMEOUT_S, Json, run, wait_for

NAMESPACE = "shop"
SERVER = "https://127.0.0.1:6443"
CONTROLLERS = "statefulset,endpointslice,disruption,serviceaccount,persistentvolume-binder,pvc-protection,garbagecollector"


class ControlPlane:
    def __init__(self, work: Path) -> None:
        self._work, self._token = work, secrets.token_hex()
        self._processes: list[subprocess.Popen[bytes]] = []
        kubeconfig, authority = work / "kubeconfig", work / "apiserver/apiserver.crt"
        self.kubectl = ["kubectl", f"--kubeconfig={kubeconfig}", f"--namespace={NAMESPACE}"]
        self.helm = ["helm", f"--kubeconfig={kubeconfig}", f"--namespace={NAMESPACE}"]
        config = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(authority)}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        kubeconfig.touch(0o600)
        kubeconfig.write_text(json.dumps(config))
        self._start_api_server()
        wait_for("the API server's key", authority.with_suffix(".key").exists)
        self._tls = ssl.create_default_context(cafile=authority)
        wait_for("the API server", self._is_ready)
        common = [f"--kubeconfig={kubeconfig}", "--secure-port=0", "--leader-elect=false"]
        self._start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", "--pvclaimbinder-sync-period=1s")
        # A busy scheduler can overlook that a pod's claim is bound, and by default looks at the pod again only after five minutes:
        # https://github.com/kubernetes/kubernetes/issues/93552
        # With this flag it does so at its next look at the waiting pods, which comes every 30 seconds.
        self._start("kube-scheduler", *common, "--pod-max-in-unschedulable-pods-duration=1s")
        restricted = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": restricted}})
        wait_for("the controllers", lambda: self.items("serviceaccounts"))

    def _start(self, *command: str) -> None:
        with (self._work / f"{command[0]}.log").open("w") as log:
            self._processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def _start_api_server(self) -> None:
        work = self._work
        (work / "tokens.csv").write_text(f"{self._token},test,test,system:masters\n")
        run("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", work / "accounts.key")
        self._start("etcd", f"--data-dir={work}/etcd")
        self._start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            "--bind-address=127.0.0.1",
            f"--advertise-address={GATEWAY}",
            f"--cert-dir={work}/apiserver",
            f"--token-auth-file={work}/tokens.csv",
            f"--service-account-key-file={work}/accounts.key",
            f"--service-account-signing-key-file={work}/accounts.key",
            f"--service-account-issuer={SERVER}",
            "--service-cluster-ip-range=10.87.0.0/24",
            # No controller runs that would take the taint off a new machine.
            "--disable-admission-plugins=TaintNodesByCondition",
        )

    def _is_ready(self) -> bool:
        for process in self._processes:
            assert process.poll() is None, "\n".join(log.read_text()[-2000:] for log in self._work.glob("*.log"))
        try:
            self.call("GET", "/api/v1/namespaces/default")
        except OSError:
            return False
        return True

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """A relative path is one of the core API in the test's namespace."""
        url = SERVER + (path if path.startswith("/") else f"/api/v1/namespaces/{NAMESPACE}/{path}")
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers, method=method)
        with urllib.request.urlopen(request, context=self._tls, timeout=TIMEOUT_S) as response:
            answer: Json = json.load(response)
        return answer

    def items(self, kind: str, group: str = "") -> list[Json]:
        return list(self.call("GET", f"/apis/{group}/namespaces/{NAMESPACE}/{kind}" if group else kind)["items"])

    def add_machine(self, name: str) -> None:
        resources = {"cpu": "8", "memory": "32Gi", "pods": "10"}
        metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
        self.call("POST", "/api/v1/nodes", {"metadata": metadata, "status": {"capacity": resources}})

    def evicts(self, pod: str) -> bool:
        """Whether the disruption budget lets `kubectl drain` end this pod."""
        try:
            self.call("POST", f"pods/{pod}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        except urllib.error.HTTPError as error:
            if error.code != 429:
                raise
            return False
        return True

    def stop(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
