"""Chromium without a window, driven by the DevTools protocol over a pipe."""

import base64
import fcntl
import json
import os
import select
import shutil
import subprocess
import tempfile
import time

# Generous: the machine may be busy.
SECONDS = 60.0
# Even without a window, Chromium renders its address bar for each page, and starts a spare process. That takes
# twice the CPU time of the page itself. A release ignores the names that it does not know.
UNUSED_FEATURES = ["InitialWebUI", "PreloadTopChromeWebUI", "SpareRendererForSitePerProcess", "WebUIOmniboxAimPopup",
                   "WebUIOmniboxFullPopup", "WebUIOmniboxPopup", "WebUIReloadButton"]

# Lets the time of a page jump ahead: `skip(ms)` moves its clock, and runs the timers that are then due.
CLOCK = """{
    const now = Date.now, set = setTimeout, clear = clearTimeout, timers = new Map();
    let ahead = 0;
    Date.now = () => now() + ahead;
    window.clearTimeout = id => { timers.delete(id); clear(id); };
    window.setTimeout = (action, delay = 0) => {
        const run = () => { clearTimeout(id); action(); }, id = set(run, delay);
        timers.set(id, [Date.now() + delay, run]);
        return id;
    };
    window.skip = time => {
        ahead += time;
        for (const [id, [due, run]] of [...timers]) if (timers.has(id) && due <= Date.now()) run();
    };
}"""


class Browser:
    """One process. Its pages share no cookies and no storage."""

    def __init__(self, home=None):
        """With `home`, the browser takes its certificates from there, and presents one without asking."""
        self.directory = tempfile.mkdtemp(prefix="etcd-it-browser-")
        if home:
            choice = {"auto_select_certificate": {"https://127.0.0.1:*,*": {"setting": {"filters": [{}]}}}}
            os.mkdir(os.path.join(self.directory, "Default"))
            with open(os.path.join(self.directory, "Default/Preferences"), "w") as file:
                json.dump({"profile": {"content_settings": {"exceptions": choice}}}, file)
        ours, theirs = os.pipe(), os.pipe()
        # The browser reads from descriptor 3 and writes to 4. Higher ones cannot be in the way.
        ends = [fcntl.fcntl(end, fcntl.F_DUPFD, 20) for end in (theirs[0], ours[1])]
        words = ["chromium", "--headless=new", "--remote-debugging-pipe", "--no-sandbox",
                 "--disable-gpu", "--disable-dev-shm-usage", "--disable-extensions", "--no-first-run",
                 "--disable-background-networking", "--disable-component-update", "--hide-scrollbars",
                 f"--disable-features={','.join(UNUSED_FEATURES)}", f"--user-data-dir={self.directory}", "about:blank"]
        with open(os.path.join(self.directory, "log"), "w") as log:
            self.process = subprocess.Popen(
                ["bash", "-c", 'exec "$@" 3<&%d 4>&%d' % tuple(ends), "bash", *words],
                pass_fds=ends, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                start_new_session=True, env={**os.environ, "HOME": str(home)} if home else None)
        for end in (*ends, theirs[0], ours[1]):
            os.close(end)
        self.input, self.output = theirs[1], ours[0]
        self.rest = b""
        self.calls = 0
        self.pages = {}

    def call(self, method, session=None, **parameters):
        """Returns the result of a command. Events that arrive before it go to their pages."""
        self.calls += 1
        message = {"id": self.calls, "method": method, "params": parameters}
        if session:
            message["sessionId"] = session
        os.write(self.input, json.dumps(message).encode() + b"\0")
        deadline = time.monotonic() + SECONDS
        while True:
            reply = self.receive(deadline - time.monotonic())
            assert reply, f"{method}: no response within {SECONDS} s"
            if reply.get("id") == self.calls:
                assert "error" not in reply, f"{method}: {reply['error']}"
                return reply["result"]

    def receive(self, seconds):
        """Returns the next message, or None after this time."""
        while b"\0" not in self.rest:
            if not select.select([self.output], [], [], max(0, seconds))[0]:
                return None
            data = os.read(self.output, 1 << 20)
            assert data, "the browser has ended"
            self.rest += data
        line, self.rest = self.rest.split(b"\0", 1)
        message = json.loads(line)
        if message.get("sessionId") in self.pages:
            self.pages[message["sessionId"]].note(message)
        return message

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.input)
        os.close(self.output)
        # Its helpers may still write for a moment.
        shutil.rmtree(self.directory, ignore_errors=True)


class Page:
    """A page with a storage of its own."""

    def __init__(self, browser, url, language="en", size=(1280, 800), scheme="light"):
        self.browser = browser
        self.problems, self.requests = [], []
        # The browser reports each failed request, and a page keeps polling until it is closed.
        self.expects_failed_requests = False
        self.context = browser.call("Target.createBrowserContext")["browserContextId"]
        target = browser.call(
            "Target.createTarget", url="about:blank", browserContextId=self.context)
        self.session = browser.call(
            "Target.attachToTarget", targetId=target["targetId"], flatten=True)["sessionId"]
        browser.pages[self.session] = self
        for domain in ("Page", "Runtime", "Network", "Log"):
            self.call(f"{domain}.enable")
        agent = self.evaluate("navigator.userAgent")
        self.call("Emulation.setUserAgentOverride", userAgent=agent, acceptLanguage=language)
        self.call("Emulation.setDeviceMetricsOverride", width=size[0], height=size[1],
                  deviceScaleFactor=1, mobile=size[0] < 500)
        self.call("Emulation.setEmulatedMedia",
                  features=[{"name": "prefers-color-scheme", "value": scheme}])
        self.call("Page.addScriptToEvaluateOnNewDocument", source=CLOCK)
        self.call("Page.navigate", url=url)

    def call(self, method, **parameters):
        return self.browser.call(method, self.session, **parameters)

    def close(self):
        self.browser.call("Target.disposeBrowserContext", browserContextId=self.context)

    def note(self, event):
        """Collects requests, and everything that the page would complain about in its console."""
        kind, details = event.get("method"), event.get("params", {})
        if kind == "Network.requestWillBeSent":
            self.requests.append(details["request"]["url"])
        elif kind == "Runtime.exceptionThrown":
            self.problems.append(details["exceptionDetails"])
        elif kind == "Runtime.consoleAPICalled" and details["type"] in ("error", "warning", "assert"):
            self.problems.append(details["args"])
        elif kind == "Log.entryAdded" and details["entry"]["level"] in ("error", "warning"):
            if not (self.expects_failed_requests and details["entry"]["source"] == "network"):
                self.problems.append(details["entry"])

    def evaluate(self, script):
        """Returns the value of an expression, which may be a promise."""
        result = self.call("Runtime.evaluate", expression=script, awaitPromise=True,
                           returnByValue=True)
        assert "exceptionDetails" not in result, f"{script}: {result['exceptionDetails']}"
        return result["result"].get("value")

    def wait(self, condition, seconds=SECONDS):
        """Waits until an expression is true. The expression may throw while the page is incomplete."""
        deadline = time.monotonic() + seconds
        script = f"(() => {{ try {{ return Boolean({condition}) }} catch {{ return false }} }})()"

        def holds():
            try:
                return self.evaluate(script)
            except AssertionError as failure:
                # A navigation ends the evaluation in the previous document.
                if not any(text in str(failure) for text in ("target navigated", "context was destroyed")):
                    raise
                return False
        while not holds():
            assert time.monotonic() < deadline, (
                f"{condition}: not within {seconds} s\n{self.evaluate('document.body?.innerText')}\n"
                f"{self.problems}")
            self.browser.receive(0.05)

    def wait_text(self, text):
        self.wait(f"document.body.innerText.includes({json.dumps(text)})")

    def text(self):
        return self.evaluate("document.body.innerText")

    def skip(self, seconds):
        """Lets this time pass for the page at once."""
        self.evaluate(f"skip({seconds * 1000})")

    def click(self, text):
        """Clicks the last link or button with this text."""
        self.wait(f"""(() => {{
            const all = [...document.querySelectorAll('a, button')].filter(each =>
                (each.querySelector('span') ?? each).textContent === {json.dumps(text)} && !each.disabled);
            all.at(-1)?.click();
            return all.length;
        }})()""")

    def press(self, key):
        text = {"text": key} if len(key) == 1 else {}
        self.call("Input.dispatchKeyEvent", type="keyDown", key=key, **text)
        self.call("Input.dispatchKeyEvent", type="keyUp", key=key)

    def screenshot(self, path):
        data = self.call("Page.captureScreenshot")["data"]
        with open(path, "wb") as file:
            file.write(base64.b64decode(data))
