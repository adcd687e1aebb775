"""The console in headless Chromium."""
import json
import os
import shutil

import pytest

from cluster import SLOW, wait_until

FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server"]

# Selenium's names for the keys.
TAB, ENTER, CONTROL, LEFT = "\ue004", "\ue007", "\ue009", "\ue012"


def start_chromium():
    """Skips the test if Chromium, its driver or Selenium is missing."""
    webdriver = pytest.importorskip("selenium.webdriver")
    program = shutil.which("chromium") or shutil.which("chromium-browser")
    driver = shutil.which("chromedriver")
    if not program or not driver:
        pytest.skip("chromium and chromedriver are not on PATH")
    options = webdriver.ChromeOptions()
    options.binary_location = program
    for flag in FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else []):
        options.add_argument(flag)
    options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
    options.accept_insecure_certs = True  # the tests make their own
    chromium = webdriver.Chrome(service=webdriver.chrome.service.Service(driver), options=options)
    chromium.set_script_timeout(60 * SLOW)
    return chromium


class Page:
    """The browser's tab. Elements are named by CSS selectors."""

    def __init__(self, chromium):
        self.chromium = chromium
        self.resize(1200, 800)
        self.prefer("light")

    def open(self, server, view="overview", login=None):
        self.visit("http://%s%s/console/#/%s" % (login + "@" if login else "", server.http, view))

    def visit(self, url):
        self.chromium.get("about:blank")
        self.errors()
        self.requests()
        self.chromium.get(url)

    def resize(self, width, height, scale=1):
        self.chromium.execute_cdp_cmd("Emulation.setDeviceMetricsOverride",
                                      {"width": width, "height": height, "deviceScaleFactor": scale, "mobile": False})

    def prefer(self, scheme):
        self.chromium.execute_cdp_cmd("Emulation.setEmulatedMedia",
                                      {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def script(self, code, *args):
        return self.chromium.execute_script(code, *args)

    def find(self, selector):
        return self.chromium.find_element("css selector", selector)

    def texts(self, selector):
        """The text of each visible element."""
        return self.script("return [...document.querySelectorAll(arguments[0])]"
                           ".filter(e => e.checkVisibility()).map(e => e.textContent)", selector)

    def cells(self, selector):
        """The text of each cell in these rows."""
        return self.script("return [...document.querySelectorAll(arguments[0])]"
                           ".map(row => [...row.cells].map(cell => cell.textContent))", selector)

    def wait_for(self, selector, text=""):
        wait_until("%s shows %r" % (selector, text), lambda: any(text in t for t in self.texts(selector)), every=0.1)

    def press(self, label):
        """Clicks the visible button or link with this text."""
        self.wait_for("a, button", label)
        self.script("return [...document.querySelectorAll('a, button')]"
                    ".find(e => e.checkVisibility() && e.textContent === arguments[0])", label).click()

    def go(self, label):
        self.press(label)
        self.wait_for("nav [aria-current]", label)

    def type(self, *keys):
        """Types into whatever has the focus."""
        self.chromium.switch_to.active_element.send_keys(*keys)

    def focused(self):
        return self.script("return document.activeElement.id || document.activeElement.textContent")

    def click(self, selector, count):
        """One click of the mouse. `count` is 2 for the second of a double click."""
        x, y = self.script("const box = document.querySelector(arguments[0]).getBoundingClientRect();"
                           "return [box.x + box.width / 2, box.y + box.height / 2]", selector)
        for kind in ("mousePressed", "mouseReleased"):
            self.chromium.execute_cdp_cmd("Input.dispatchMouseEvent",
                                          {"type": kind, "x": x, "y": y, "button": "left", "clickCount": count})

    def hold_enter(self, repeats):
        """One event of a key that is held down. All but the first repeat."""
        self.chromium.execute_cdp_cmd("Input.dispatchKeyEvent", {
            "type": "keyDown", "key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13, "autoRepeat": repeats})

    def paste(self, sql):
        """Replaces the editor's text."""
        self.script("const editor = document.getElementById('sql'); editor.focus(); editor.select()")
        self.chromium.execute_cdp_cmd("Input.insertText", {"text": sql})

    def start(self, sql):
        """Pastes into the editor, and presses Ctrl+Enter."""
        self.paste(sql)
        self.type(CONTROL, ENTER)

    def run(self, sql):
        """The rows that the grids show afterwards, without their numbers."""
        self.start(sql)
        self.wait_for("#run[aria-disabled=false]")
        return [row[1:] for row in self.cells(".grid tbody tr")]

    def download(self, folder, label="Download CSV", name="result.csv"):
        """Presses a button, and returns the file that arrives in the empty folder. `name` is a glob pattern."""
        self.chromium.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(folder)})
        self.press(label)
        wait_until("the download ends",
                   lambda: [path.match(name) and path.stat().st_size > 0 for path in folder.iterdir()] == [True])
        return next(folder.iterdir())

    def errors(self):
        """What the browser has complained of since the last call."""
        return [entry["message"] for entry in self.chromium.get_log("browser") if entry["level"] == "SEVERE"]

    def events(self, method):
        """The parameters of the browser's events of one kind. All events since the last call are used up."""
        events = [json.loads(entry["message"])["message"] for entry in self.chromium.get_log("performance")]
        return [event["params"] for event in events if event["method"] == method]

    def requests(self):
        """The URLs that the page has asked for since the last call."""
        return [event["request"]["url"] for event in self.events("Network.requestWillBeSent")]

    def wait_for_download(self):
        """How it has ended: completed or canceled."""
        ends = []

        def ended():
            states = [event["state"] for event in self.events("Page.downloadProgress")]
            ends.extend(state for state in states if state != "inProgress")
            return ends
        wait_until("the download ends", ended, every=0.2)
        return ends[0]

    def wait_for_polls(self, n):
        """Waits for n more requests for the status. Returns the URLs since the last call of requests()."""
        urls = self.requests()
        start = len(urls)

        def polled():
            urls.extend(self.requests())
            return sum("/status?" in url for url in urls[start:]) >= n
        wait_until("the console polls", polled, every=0.2)
        return urls
