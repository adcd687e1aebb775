"""S3 servers on loopback, with one bucket, for the benchmark and the tests of archives.
tools/dev/fetch-s3-tools installs them."""
import http.client
import os
import re
import shutil
import subprocess
import time
from typing import Callable

ROOT = os.path.abspath(os.path.join(__file__, "../../../.."))
BUCKET = "backups"
START_S = 120


class S3Server:
    """`new_address()` returns a free HOST:PORT."""
    name = user = secret = ""

    @classmethod
    def program(cls) -> str | None:
        return shutil.which(cls.name, path=os.path.join(ROOT, "build", cls.name, "bin")) or shutil.which(cls.name)

    def __init__(self, folder: str, new_address: Callable[[], str]):
        self.folder, self.address = folder, new_address()
        self.env = {"AWS_ENDPOINT_URL": f"http://{self.address}", "AWS_ACCESS_KEY_ID": self.user,
                    "AWS_SECRET_ACCESS_KEY": self.secret}
        self.own_env = {"PATH": os.defpath, "HOME": folder}
        self.arguments: list[str] = []
        os.makedirs(folder)

    def start(self) -> None:
        with open(os.path.join(self.folder, "log"), "a") as log:
            self.process = subprocess.Popen([self.program() or self.name, *self.arguments], stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, env=self.own_env)
        end = time.monotonic() + START_S
        while not self.is_ready():
            if self.process.poll() is not None or time.monotonic() > end:
                self.kill()
                raise RuntimeError(f"{self.name} does not start; see {self.folder}/log")
            time.sleep(0.05)

    def status_of(self, path: str) -> int | None:
        connection = http.client.HTTPConnection(self.address, timeout=5)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def is_ready(self) -> bool:
        raise NotImplementedError

    def count(self) -> int:
        """The objects in the bucket."""
        raise NotImplementedError

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class MinIO(S3Server):
    name, user, secret = "minio", "dust-test", "dust-test/secret+1"

    def __init__(self, folder: str, new_address: Callable[[], str]):
        super().__init__(folder, new_address)
        self.data = os.path.join(folder, "data")
        os.makedirs(os.path.join(self.data, BUCKET))
        self.own_env.update(MINIO_UPDATE="off", MINIO_BROWSER="off", MINIO_ROOT_USER=self.user,
                            MINIO_ROOT_PASSWORD=self.secret)
        self.arguments = ["server", "--quiet", "--address", self.address, self.data]
        self.start()

    def is_ready(self) -> bool:
        return self.status_of("/minio/health/cluster") == 200

    def count(self) -> int:
        return sum("xl.meta" in files for _, _, files in os.walk(os.path.join(self.data, BUCKET)))


class Garage(S3Server):
    """It ignores If-None-Match."""
    name, user, secret = "garage", "GK" + "0" * 24, "1" * 64

    def __init__(self, folder: str, new_address: Callable[[], str]):
        super().__init__(folder, new_address)
        rpc, config = new_address(), os.path.join(folder, "garage.toml")
        with open(config, "w") as file:
            file.write(f'metadata_dir = "{folder}/meta"\ndata_dir = "{folder}/data"\ndb_engine = "sqlite"\n'
                       f'replication_factor = 1\nrpc_bind_addr = "{rpc}"\nrpc_public_addr = "{rpc}"\n'
                       f'rpc_secret = "{"2" * 64}"\n[s3_api]\ns3_region = "us-east-1"\n'
                       f'api_bind_addr = "{self.address}"\nroot_domain = ".localhost"\n')
        self.own_env.update(GARAGE_CONFIG_FILE=config, RUST_LOG="warn")
        self.arguments = ["server"]
        self.start()
        try:
            node = self.run("node", "id", "--quiet").split("@")[0]
            self.run("layout", "assign", "--zone", "here", "--capacity", "10G", node)
            self.run("layout", "apply", "--version", "1")
            self.run("key", "import", "--yes", self.user, self.secret)
            self.run("bucket", "create", BUCKET)
            self.run("bucket", "allow", "--read", "--write", BUCKET, "--key", self.user)
        except subprocess.SubprocessError:
            self.kill()
            raise

    def run(self, *arguments: str) -> str:
        return subprocess.run([self.program() or self.name, *arguments], env=self.own_env, stdout=subprocess.PIPE,
                              text=True, check=True, timeout=START_S).stdout

    def is_ready(self) -> bool:
        return self.status_of("/") is not None

    def count(self) -> int:
        return int(re.findall(r"Objects:\s+(\d+)", self.run("bucket", "info", BUCKET))[0])


SERVERS = {kind.name: kind for kind in (MinIO, Garage)}
