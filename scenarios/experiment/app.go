package experiment

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/proc"
)

// Names in the history.
const (
	appTarget    = "application" // of the operations that it reports, and of the count of its exits
	healthTarget = "application health"
	claimPrefix  = "claim: "
)

const (
	appRestart  = time.Second      // between an exit and the next start
	appStop     = 10 * time.Second // from SIGTERM to SIGKILL
	healthEvery = 500 * time.Millisecond
	healthWait  = 2 * time.Second
)

// guard runs a command line. When chaos dies, descriptor 3 is closed and the whole process group is
// killed.
const guard = `(read -r _ <&3; kill -9 0) >/dev/null 2>&1 & exec 3<&-; exec sh -c "$1"`

// application is the user's program as a client of the cluster.
type application struct {
	App
	dir string

	mu               sync.Mutex
	starts, failures int
	why              string // the first failure
}

var _ workload.Workload = (*application)(nil)

// Name implements workload.Workload.
func (a *application) Name() string { return "your application" }

// Setup implements workload.Workload.
func (a *application) Setup(context.Context, *workload.Env) error { return nil }

// Close implements workload.Workload.
func (a *application) Close() {}

// Drain records how the application fared.
func (a *application) Drain(_ context.Context, e *workload.Env) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: appTarget, Detail: a.why,
		Data: map[string]any{"failures": float64(a.failures), "starts": float64(a.starts)}})
	return nil
}

// Run starts the application, and again as the file says, until ctx ends.
func (a *application) Run(ctx context.Context, e *workload.Env) error {
	if err := os.MkdirAll(e.LogDir, 0o755); err != nil {
		return fmt.Errorf("keep the output of the application: %w", err)
	}
	log, err := os.OpenFile(filepath.Join(e.LogDir, "application.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("keep the output of the application: %w", err)
	}
	defer func() { _ = log.Close() }()
	env, remove, err := a.environment(e.Cluster)
	if err != nil {
		return err
	}
	defer remove()
	var wg sync.WaitGroup
	defer wg.Wait()
	if a.Health != "" {
		wg.Go(func() { a.poll(ctx, e.Recorder) })
	}
	for ctx.Err() == nil {
		failed, err := a.live(ctx, e.Recorder, log, env)
		if err != nil {
			return err
		}
		if a.Restart == "never" || a.Restart != "always" && !failed {
			<-ctx.Done()
		}
		await.Sleep(ctx, appRestart)
	}
	return nil
}

// environment is the caller's, with the cluster's addresses. remove deletes the file of
// certificates.
func (a *application) environment(c cluster.Cluster) (env []string, remove func(), err error) {
	var servers []string
	for _, n := range c.Nodes() {
		servers = append(servers, n.Endpoints().Client)
	}
	env = append(os.Environ(), "NATS_URL="+strings.Join(servers, ","))
	for k, v := range a.Env {
		env = append(env, k+"="+v)
	}
	if workload.Authorities(c) == nil {
		return env, func() {}, nil
	}
	f, err := os.CreateTemp("", "unibus-ca-*.pem")
	if err != nil {
		return nil, nil, fmt.Errorf("write the authorities for the application: %w", err)
	}
	remove = func() { _ = os.Remove(f.Name()) }
	if _, err = f.Write(c.(cluster.Secured).Trust().ClientRoots); err == nil {
		err = f.Close()
	}
	if err != nil {
		remove()
		return nil, nil, fmt.Errorf("write the authorities for the application: %w", err)
	}
	return append(env, "NATS_CA="+f.Name()), remove, nil
}

// live is one life of the application. It reports whether the application ended with an error.
func (a *application) live(ctx context.Context, rec *history.Recorder, log *os.File, env []string) (bool, error) {
	watched, hold, err := os.Pipe()
	if err != nil {
		return false, fmt.Errorf("start the application: %w", err)
	}
	out, in, err := os.Pipe()
	if err != nil {
		return false, errors.Join(fmt.Errorf("start the application: %w", err), watched.Close(), hold.Close())
	}
	defer func() { _ = out.Close() }() // read to its end
	cmd := exec.Command("sh", "-c", guard, "sh", a.App.Run)
	cmd.Dir, cmd.Env, cmd.ExtraFiles, cmd.Stdout, cmd.Stderr = a.dir, env, []*os.File{watched}, in, log
	cmd.SysProcAttr = proc.OwnGroup()
	err = cmd.Start()
	_, _ = watched.Close(), in.Close() // the application has its own
	if err != nil {
		return false, errors.Join(fmt.Errorf("start the application: %w", err), hold.Close())
	}
	a.count("")
	rec.Event(history.Event{Kind: "note", Name: "the application starts"})
	ended, end := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = proc.SignalGroup(cmd.Process.Pid, syscall.SIGTERM)
		if await.Sleep(ended, appStop) {
			_ = proc.SignalGroup(cmd.Process.Pid, syscall.SIGKILL)
		}
	})
	defer stop()
	var reader sync.WaitGroup
	reader.Go(func() { a.read(out, rec, log) })
	err = cmd.Wait()
	end()
	_ = proc.SignalGroup(cmd.Process.Pid, syscall.SIGKILL) // what the application left behind
	_ = hold.Close()
	reader.Wait()
	if ctx.Err() != nil {
		return false, nil // it was asked to end
	}
	how := cmd.ProcessState.String()
	if err != nil {
		how += ": " + lastLine(log)
		a.count(how)
	}
	rec.Event(history.Event{Kind: "note", Name: "the application ends", Detail: how})
	return err != nil, nil
}

// count counts a start, or a failure with its reason.
func (a *application) count(failure string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if failure == "" {
		a.starts++
		return
	}
	a.failures++
	a.why = cmp.Or(a.why, failure)
}

// lastLine is the end of the application's output, which mostly tells why it failed.
func lastLine(log *os.File) string {
	const most = 300
	b, err := os.ReadFile(log.Name())
	if err != nil {
		return ""
	}
	text := strings.TrimSpace(string(b[max(0, len(b)-most):]))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// line is what the application may print: an operation, or a claim.
type line struct {
	Op    string `json:"op"`
	Claim string `json:"claim"`
	OK    bool   `json:"ok"`
	Why   string `json:"why"`
}

// read records the lines that are JSON, and keeps all.
func (a *application) read(out io.Reader, rec *history.Recorder, log io.Writer) {
	r := bufio.NewReader(out)
	for {
		text, err := r.ReadString('\n')
		_, _ = io.WriteString(log, text)
		var l line
		if strings.HasPrefix(text, "{") && json.Unmarshal([]byte(text), &l) == nil {
			l.record(rec)
		}
		if err != nil {
			return
		}
	}
}

func (l line) record(rec *history.Recorder) {
	if l.Op != "" {
		recordCall(rec, appTarget, l.Op, l.OK, l.Why)
	}
	if l.Claim != "" {
		ok := 0.0
		if l.OK {
			ok = 1
		}
		rec.Event(history.Event{Kind: check.KindMeasured, Name: claimPrefix + l.Claim, Detail: l.Why,
			Data: map[string]any{"ok": ok}})
	}
}

func recordCall(rec *history.Recorder, target, what string, ok bool, why string) {
	op := history.Op{
		Client:  "application",
		Kind:    history.Call,
		Target:  target,
		Key:     what,
		Outcome: history.Failed,
		Err:     why,
	}
	if ok {
		op.Outcome, op.Err = history.OK, ""
	}
	rec.Invoke(&op)
	rec.Complete(&op)
}

// poll asks the health URL until ctx ends.
func (a *application) poll(ctx context.Context, rec *history.Recorder) {
	client := &http.Client{Timeout: healthWait}
	for await.Sleep(ctx, healthEvery) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.Health, nil)
		if err != nil {
			return // the file was checked
		}
		resp, err := client.Do(req)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			recordCall(rec, healthTarget, "GET", false, workload.Shorten(err.Error()))
			continue
		}
		_ = resp.Body.Close()
		recordCall(rec, healthTarget, "GET", resp.StatusCode/100 == 2, resp.Status)
	}
}
