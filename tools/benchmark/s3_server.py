"""MinIO on loopback, with one bucket, for the benchmark and the tests of archives. tools/fetch-minio installs it."""
import http.client
import os
import shutil
import subprocess
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
BUCKET, USER, SECRET = "backups", "dust-test", "dust-test/secret+1"
START_S = 120


def program() -> str | None:
    return shutil.which("minio", path=os.path.join(ROOT, "build", "minio", "bin")) or shutil.which("minio")


class S3Server:
    def __init__(self, folder: str, address: str):
        self.folder, self.address = folder, address
        self.env = {"AWS_ENDPOINT_URL": f"http://{address}", "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": SECRET}
        os.makedirs(os.path.join(folder, "data", BUCKET))
        self.start()

    def start(self) -> None:
        env = {"PATH": os.defpath, "HOME": self.folder, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
               "MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": SECRET}
        data = os.path.join(self.folder, "data")
        with open(os.path.join(self.folder, "log"), "a") as log:
            self.process = subprocess.Popen(
                [program() or "minio", "server", "--quiet", "--address", self.address, data],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env)
        end = time.monotonic() + START_S
        while not self.is_ready():
            if self.process.poll() is not None or time.monotonic() > end:
                self.kill()
                raise RuntimeError(f"MinIO does not start; see {self.folder}/log")
            time.sleep(0.05)

    def is_ready(self) -> bool:
        connection = http.client.HTTPConnection(self.address, timeout=5)
        try:
            connection.request("GET", "/minio/health/cluster")
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
