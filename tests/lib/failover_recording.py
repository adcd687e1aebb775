"""For tools/dev/record-failover: runs the line of docs/setup.md, kills Gitea's machine, and records what happens.

The recording begins when Gitea has a user and a repository. Of each machine's log, it keeps dust's lines about the
lock. Its times are those of the run."""
import argparse
import re
import sys
import tempfile
import threading
import time
from pathlib import Path

from failover_picture import Box, Line, Recording, draw, length
from gitea_machines import NAMES, PORT, Failure, Machines, machines_in

READING_S = 2  # a pause for the viewer
SHOWN = re.compile(r"dust: .*\bthe lock\b")


class Recorder:
    def __init__(self, machines: Machines) -> None:
        self.machines = machines
        self.recording = Recording({name: Box(f"{name} (member {machines.member_id(name)})") for name in NAMES})
        self.logs = {name: machine.log for name, machine in machines.running.items()}
        self.lines_read = dict.fromkeys(NAMES, 0)
        for name, box in self.recording.boxes.items():
            box.log = [Line(0, text, "log") for text in self._new_lines(name)[-1:]]
        self.began = time.monotonic()
        self.has_ended = threading.Event()

    def now(self) -> float:
        return time.monotonic() - self.began

    def _new_lines(self, name: str) -> list[str]:
        lines = self.logs[name].read_text().split("\n")[self.lines_read[name]:-1]
        self.lines_read[name] += len(lines)
        return [text[found.start():] for text in lines if (found := SHOWN.search(text))]

    def follow_logs(self) -> None:
        while not self.has_ended.wait(0.05):
            for name, box in self.recording.boxes.items():
                box.log += [Line(self.now(), text, "log") for text in self._new_lines(name)]

    def say(self, text: str, style: str) -> None:
        self.recording.client.append(Line(self.now(), text, style))

    def run(self, command: str) -> list[str]:
        self.say("$ " + command, "plain")
        lines = self.machines.on_client(command).splitlines()
        for text in lines:
            self.say(text, "good")
        return lines

    def play(self, first: str) -> None:
        boxes = self.recording.boxes
        for name, box in boxes.items():
            box.states.append(Line(0, "runs Gitea", "good") if name == first else Line(0, "waits", "plain"))
        self.recording.client.append(Line(0, "# A client opens an issue in Gitea.", "note"))
        time.sleep(READING_S)
        written = self.run(f"curl -sn {_issues(first)} -d title='Written on {first}' | jq .title")
        time.sleep(READING_S)

        killed = self.now()
        self.machines.kill(first)
        boxes[first].states.append(Line(killed, "killed", "bad"))
        self.recording.client.append(Line(killed, f"# The machine {first} is killed.", "bad"))
        second = self.machines.await_gitea()
        boxes[second].states.append(Line(self.now(), "runs Gitea", "good"))
        self.say(f"# {self.now() - killed:.1f} s later, Gitea answers on {second}.", "note")

        time.sleep(READING_S / 2)
        written += self.run(f"curl -sn {_issues(second)} -d title='Written on {second}' | jq .title")
        time.sleep(READING_S)
        found = self.run(f"curl -sn {_issues(second)} | jq 'reverse[].title'")
        if not found == written == [f'"Written on {name}"' for name in (first, second)]:
            raise Failure(f"Gitea acknowledged the issues {written}, and now has {found}")


def _issues(name: str) -> str:
    return f"{name}:{PORT}/api/v1/repos/ann/notes/issues"


def record(machines: Machines) -> Recording:
    machines.start()
    first = machines.await_gitea()
    machines.add_repository(first)
    recorder = Recorder(machines)
    follower = threading.Thread(target=recorder.follow_logs)
    follower.start()
    try:
        recorder.play(first)
    finally:
        recorder.has_ended.set()
        follower.join()
    return recorder.recording


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path, help="the folder with the dust command and its libraries")
    parser.add_argument("gitea", type=Path, help="Gitea's executable")
    parser.add_argument("picture", type=Path, help="the SVG file to write")
    args = parser.parse_args()
    try:
        with tempfile.TemporaryDirectory() as folder, machines_in(Path(folder), args.build, args.gitea) as machines:
            recording = record(machines)
    except Failure as failure:
        sys.exit(f"{args.picture} is unchanged, because the run failed: {failure}")
    args.picture.write_text(draw(recording))
    print(*(line.text for line in recording.client), f"{args.picture} plays for {length(recording)} s.", sep="\n")


if __name__ == "__main__":
    main()
