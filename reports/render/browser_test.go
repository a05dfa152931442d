//go:build long

package render_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"
)

// browser is one tab of headless Chromium. It speaks the DevTools protocol over two pipes.
type browser struct {
	requests *os.File
	answers  *bufio.Reader
	session  string
	calls    int
	loaded   bool
}

type params map[string]any

type devtoolsMessage struct {
	ID                    int
	Method                string
	Params, Result, Error json.RawMessage
}

func startBrowser(t *testing.T) *browser {
	path, err := exec.LookPath("chromium")
	if err != nil {
		if path, err = exec.LookPath("google-chrome"); err != nil {
			t.Skip("chromium is not installed")
		}
	}
	in, requests, err1 := os.Pipe()
	answers, out, err2 := os.Pipe()
	profile, err3 := os.MkdirTemp("", "chromium-")
	must(t, errors.Join(err1, err2, err3))
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	// Chromium has no sandbox for root. It opens only the test's files, and can resolve no host.
	cmd := exec.CommandContext(ctx, path, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
		"--disable-background-networking", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND",
		"--remote-debugging-pipe", "--user-data-dir="+profile, "about:blank")
	cmd.ExtraFiles = []*os.File{in, out}
	t.Cleanup(func() {
		defer cancel()
		// It ends when its pipe does. Its helpers may write to the profile a moment longer.
		_ = errors.Join(requests.Close(), answers.Close(), cmd.Wait(), os.RemoveAll(profile))
	})
	must(t, errors.Join(cmd.Start(), in.Close(), out.Close()))
	b := &browser{requests: requests, answers: bufio.NewReader(answers)}
	var tab struct{ TargetID, SessionID string }
	must(t, json.Unmarshal(b.call(t, "Target.createTarget", params{"url": "about:blank"}), &tab))
	must(t, json.Unmarshal(b.call(t, "Target.attachToTarget", params{"targetId": tab.TargetID, "flatten": true}), &tab))
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log"} {
		b.call(t, domain+".enable", params{})
	}
	return b
}

func (b *browser) call(t *testing.T, method string, p params) json.RawMessage {
	t.Helper()
	b.calls++
	request, err := json.Marshal(params{"id": b.calls, "sessionId": b.session, "method": method, "params": p})
	must(t, err)
	_, err = b.requests.Write(append(request, 0))
	must(t, err)
	for {
		if m := b.next(t); m.Error != nil {
			t.Fatalf("%s: %s", method, m.Error)
		} else if m.ID == b.calls {
			return m.Result
		}
	}
}

// next reads a message. An error of a script, or a request that the page's policy refuses, fails the
// test.
func (b *browser) next(t *testing.T) (m devtoolsMessage) {
	t.Helper()
	raw, err := b.answers.ReadBytes(0)
	must(t, err)
	must(t, json.Unmarshal(raw[:len(raw)-1], &m))
	switch m.Method {
	case "Page.loadEventFired":
		b.loaded = true
	case "Runtime.exceptionThrown", "Log.entryAdded":
		t.Errorf("the page complains: %s", m.Params)
	}
	return m
}

func (b *browser) open(t *testing.T, path string, width int) {
	t.Helper()
	b.call(t, "Emulation.setDeviceMetricsOverride",
		params{"width": width, "height": 844, "deviceScaleFactor": 1, "mobile": false})
	b.loaded = false
	b.call(t, "Page.navigate", params{"url": "file://" + path})
	for !b.loaded {
		b.next(t)
	}
}

// eval returns the value of an expression as text. It waits for a promise.
func (b *browser) eval(t *testing.T, expression string) string {
	t.Helper()
	var r struct {
		Result           struct{ Value string }
		ExceptionDetails json.RawMessage
	}
	must(t, json.Unmarshal(b.call(t, "Runtime.evaluate", params{"awaitPromise": true, "includeCommandLineAPI": true,
		"expression": "Promise.resolve((" + expression + ")).then(String)"}), &r))
	if r.ExceptionDetails != nil {
		t.Fatalf("%s: %s", expression, r.ExceptionDetails)
	}
	return r.Result.Value
}

func (b *browser) want(t *testing.T, expression, want string) {
	t.Helper()
	if got := b.eval(t, expression); got != want {
		t.Errorf("%s is %q, want %q", expression, got, want)
	}
}
