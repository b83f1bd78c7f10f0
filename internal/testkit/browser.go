package testkit

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

const (
	browserProgram = "chromium-headless-shell"
	browserTimeout = time.Minute // per request; the first one includes the browser's startup
)

// Browser is one tab of a headless Chromium, controlled through the DevTools protocol. It is not
// safe for concurrent use.
type Browser struct {
	tb       testing.TB
	requests *os.File
	replies  *os.File
	reader   *bufio.Reader // reads replies
	lastID   int
	session  string
	errors   []string
}

// StartBrowser starts a browser that runs until the test ends. It skips the test if Chromium is not
// installed.
func StartBrowser(tb testing.TB) *Browser {
	tb.Helper()
	Need(tb, browserProgram)
	childIn, requests, inErr := os.Pipe()
	replies, childOut, outErr := os.Pipe()
	if err := errors.Join(inErr, outErr); err != nil {
		tb.Fatal(err)
	}
	defer childIn.Close()
	defer childOut.Close()
	cmd := exec.CommandContext(context.Background(), browserProgram, "--no-sandbox", "--disable-gpu", "--no-proxy-server", "--remote-debugging-pipe")
	cmd.ExtraFiles = []*os.File{childIn, childOut}
	KillWithParent(cmd)
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		defer time.AfterFunc(browserTimeout, func() { _ = cmd.Process.Kill() }).Stop()
		_ = requests.Close() // makes the browser exit
		_ = replies.Close()
		_ = cmd.Wait()
	})
	b := &Browser{tb: tb, requests: requests, replies: replies, reader: bufio.NewReader(replies)}
	var tab struct{ TargetID, SessionID string }
	b.mustCall("Target.createTarget", map[string]any{"url": "about:blank"}, &tab)
	b.mustCall("Target.attachToTarget", map[string]any{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	b.mustCall("Runtime.enable", nil, new(any))
	b.mustCall("Log.enable", nil, new(any))
	return b
}

// Open starts to load a URL.
func (b *Browser) Open(url string) {
	b.tb.Helper()
	b.mustCall("Page.navigate", map[string]any{"url": url}, new(any))
}

// Eval evaluates a JavaScript expression in the page and returns its value as text. An exception is
// returned as an error and is not added to ConsoleErrors.
func (b *Browser) Eval(expression string) (string, error) {
	var reply struct {
		Result           struct{ Value any }
		ExceptionDetails json.RawMessage
	}
	if err := b.call("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true}, &reply); err != nil {
		return "", err
	}
	if reply.ExceptionDetails != nil {
		return "", fmt.Errorf("%s: %s", expression, reply.ExceptionDetails)
	}
	return fmt.Sprint(reply.Result.Value), nil
}

// ConsoleErrors returns the errors and warnings that appeared in the console before the last call
// of Eval. They include uncaught exceptions, failed requests and Content-Security-Policy
// violations.
func (b *Browser) ConsoleErrors() []string { return b.errors }

func (b *Browser) mustCall(method string, params map[string]any, result any) {
	b.tb.Helper()
	if err := b.call(method, params, result); err != nil {
		b.tb.Fatal(err)
	}
}

// call sends a request and handles events until the reply arrives. Each message is a JSON object
// followed by a NUL byte.
func (b *Browser) call(method string, params map[string]any, result any) error {
	b.lastID++
	request, err := json.Marshal(struct {
		ID      int            `json:"id"`
		Session string         `json:"sessionId,omitempty"`
		Method  string         `json:"method"`
		Params  map[string]any `json:"params,omitempty"`
	}{b.lastID, b.session, method, params})
	if err != nil {
		return err
	}
	if _, err := b.requests.Write(append(request, 0)); err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	defer time.AfterFunc(browserTimeout, func() { _ = b.replies.Close() }).Stop()
	for {
		text, err := b.reader.ReadBytes(0)
		if err != nil {
			return fmt.Errorf("%s: no reply from the browser: %w", method, err)
		}
		var m browserMessage
		switch err := json.Unmarshal(text[:len(text)-1], &m); {
		case err != nil:
			return err
		case m.isConsoleError():
			b.errors = append(b.errors, string(text[:len(text)-1]))
		case m.ID == b.lastID && m.Error != nil:
			return fmt.Errorf("%s: %s", method, m.Error)
		case m.ID == b.lastID:
			return json.Unmarshal(m.Result, result)
		}
	}
}

// browserMessage is a reply or, if Method is set, an event.
type browserMessage struct {
	ID            int
	Result, Error json.RawMessage
	Method        string
	Params        struct {
		Type  string                 // of a console call
		Entry struct{ Level string } // of a message from the browser itself
	}
}

func (m *browserMessage) isConsoleError() bool {
	level := m.Params.Type + m.Params.Entry.Level
	return m.Method == "Runtime.exceptionThrown" || level == "error" || level == "warning"
}
