"""The machines of operator_model.py. Each has a disk of its own, which can be full and can lose what was not flushed.

A machine's disk and its boot id are mounted in a namespace that only its commands enter. Nothing else keeps the disk
busy, and it goes away with the test. Without the privilege for that, the disk is a plain folder."""
import fcntl
import os
import struct
import subprocess
import uuid
from pathlib import Path

import fresh_root
from cluster import wait_until
from machines import Site
from pause_machines import PauseMachine

EXT4_IOC_SHUTDOWN = 0x8004587D
CUTS = {"with the journal": 1, "without the journal": 2}  # what ext4 still writes at that call
MEGABYTE = 1000000


def can_have_disks():
    return fresh_root.obstacle() is None and os.access("/dev/loop-control", os.W_OK)


class OperatorMachine(PauseMachine):
    def __init__(self, *place, has_disk):
        super().__init__(*place)
        self.is_container = False
        self.image, self.namespace = self.box.path(self.name + ".image"), None
        # The scrub rests as it does by default, because hundreds of sequences have to share the processors.
        self.env = {"XDG_STATE_HOME": self.file("state"), "DUST_SCRUB_INTERVAL": "21600000"}
        if has_disk:
            self.output_of("/sbin/mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-N", "4096", "-E", "lazy_journal_init",
                           self.image, "1G")
            self.namespace = subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo; exec cat"],
                                              stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            self.namespace.stdout.readline()
            self.prefix = ["nsenter", "--mount", "--target", str(self.namespace.pid)]
            self._boot()
        self.shell("mkdir -p data state")

    def _boot(self):
        boot_id = Path(self.box.path(f"boot-{uuid.uuid4()}"))
        boot_id.write_text(f"{uuid.uuid4()}\n")
        self.shell(f"mount -o loop,noinit_itable {self.image} {self.folder}\n"
                   f"mount --bind {boot_id} /proc/sys/kernel/random/boot_id")

    @property
    def disk(self):
        """Its folder, for a process outside its namespace."""
        return Path(f"/proc/{self.namespace.pid}/root{self.folder}") if self.namespace else self.folder

    def start(self):
        if self.is_container:
            self.shell("rm -rf state; mkdir state")
        return super().start()

    def lose_power(self, cut):
        """Call it after kill(). The machine boots again, but dust is not started."""
        if not self.namespace:
            return
        disk = os.open(self.disk, os.O_RDONLY)
        try:
            assert os.fstat(disk).st_dev != os.stat(self.folder).st_dev, "this is not the machine's own disk"
            fcntl.ioctl(disk, EXT4_IOC_SHUTDOWN, struct.pack("I", CUTS[cut]))
        finally:
            os.close(disk)
        unmount = ["sh", "-c", f"cd /; umount {self.folder}"]
        wait_until("the disk is unmounted", lambda: self.attempt(*unmount).returncode == 0)
        wait_until("the disk has forgotten its cache", lambda: not self.output_of("/sbin/losetup", "-j", self.image))
        self._boot()

    def fill_disk(self, free_bytes):
        if self.namespace:
            disk = os.statvfs(self.disk)
            self.shell(f"fallocate -l {disk.f_bavail * disk.f_frsize - free_bytes} ballast")

    def free(self, megabytes):
        self.shell(f"truncate -s -{megabytes * MEGABYTE} ballast")

    def free_all(self):
        self.shell("rm -f ballast")


class OperatorSite(Site):
    def __init__(self, box, n):
        super().__init__(box, [f"m{i}" for i in range(n)], OperatorMachine, has_disk=can_have_disks())

    def close(self):
        super().close()
        for m in self:
            if m.namespace:
                m.namespace.communicate()
