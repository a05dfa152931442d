package experiment

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/proc"
)

// Names in the history.
const (
	appTarget      = "application" // of the operations that it reports, and of the count of its exits
	healthTarget   = "application health"
	claimPrefix    = "claim: "
	appConnects    = "start of the application"
	appRecovers    = "recovery of the application"
	appReadable    = "reading a claim of the application"
	unexaminedNote = "not examined"
)

const (
	appRestart  = time.Second      // between an exit and the next start
	appStop     = 10 * time.Second // from SIGTERM to SIGKILL
	appFlush    = time.Second      // for children that pass on the output of an application that has exited
	appDrain    = 5 * time.Second  // for the output that is left after SIGKILL
	healthEvery = 500 * time.Millisecond
	healthWait  = 2 * time.Second
)

// guard runs a command line. When chaos dies, descriptor 3 is closed and the whole process group is
// killed. With its trap, the shell outlives SIGTERM until its command has ended.
const guard = `(trap '' TERM; read -r _ <&3; kill -9 0) >/dev/null 2>&1 & exec 3<&-; exec sh -c "trap exit TERM; $1"`

// application is the user's program as a client of the cluster.
type application struct {
	App
	checks Checks
	dir    string
	grace  time.Duration // 0 means appStop

	log     *os.File
	out     *output
	healthy atomic.Bool // the health URL has answered 2xx
	usual   activity    // before the first fault
	after   *watch      // since the last fault

	starts, failures int
	why              string // the first failure

	mu  sync.Mutex
	end string // how it ended, if it is not started again
}

var _ plan.Guest = (*application)(nil)

// Name implements workload.Workload.
func (a *application) Name() string { return "your application" }

// Setup implements workload.Workload. It must come before that of the test clients, whose
// connections it names.
func (a *application) Setup(_ context.Context, e *workload.Env) (err error) {
	e.NamePrefix = ownConnection
	if err = os.MkdirAll(e.LogDir, 0o755); err == nil {
		a.log, err = os.OpenFile(filepath.Join(e.LogDir, "application.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	}
	if err != nil {
		return fmt.Errorf("keep the output of the application: %w", err)
	}
	a.out = newOutput(e.Recorder, a.log)
	return nil
}

// Close implements workload.Workload.
func (a *application) Close() { _ = a.log.Close() } // each write was checked

// Drain implements workload.Workload.
func (a *application) Drain(context.Context, *workload.Env) error { return nil }

// ended tells how the application ended for good, or returns "".
func (a *application) ended() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.end
}

// Run starts the application, and again as the file says, until ctx ends.
func (a *application) Run(ctx context.Context, e *workload.Env) error {
	defer func() {
		e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: appTarget, Detail: a.why,
			Data: map[string]any{"failures": float64(a.failures), "starts": float64(a.starts)}})
	}()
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
		how, failed, err := a.live(ctx, e.Recorder, env)
		if err != nil {
			return err
		}
		if a.Restart == "never" || a.Restart != "always" && !failed {
			a.mu.Lock()
			a.end = how
			a.mu.Unlock()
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
	// Python keeps what it prints to a pipe in a buffer, which SIGTERM discards.
	env = append(os.Environ(), "PYTHONUNBUFFERED=1", "NATS_URL="+strings.Join(servers, ","))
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

// process is a started application.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{} // the command has ended
	done   chan struct{} // and so has the output of all its children
	hold   *os.File      // see guard
	output []*os.File
}

func (a *application) start(env []string) (*process, error) {
	var r, w [3]*os.File // standard output, standard error, the guard's
	for i := range r {
		var err error
		if r[i], w[i], err = os.Pipe(); err != nil {
			closeAll(append(r[:i], w[:i]...)...)
			return nil, err
		}
	}
	defer closeAll(w[0], w[1], r[2]) // the application has its own
	p := &process{cmd: exec.Command("sh", "-c", guard, "sh", a.App.Run), exited: make(chan struct{}),
		done: make(chan struct{}), hold: w[2], output: r[:2]}
	p.cmd.Dir, p.cmd.Env, p.cmd.ExtraFiles, p.cmd.Stdout, p.cmd.Stderr = a.dir, env, r[2:], w[0], w[1]
	p.cmd.SysProcAttr = proc.OwnGroup()
	if err := p.cmd.Start(); err != nil {
		closeAll(r[0], r[1], w[2])
		return nil, err
	}
	go func() {
		defer close(p.done)
		var readers sync.WaitGroup
		for i, from := range p.output {
			readers.Go(func() {
				if a.out.read(from, i == 1) != nil {
					notExamined(a.out.rec, "The end of the application's output: a process outside its group kept it open.")
				}
			})
		}
		_ = p.cmd.Wait() // ProcessState has the result
		close(p.exited)
		readers.Wait()
	}()
	return p, nil
}

func closeAll(pipes ...*os.File) {
	for _, f := range pipes {
		_ = f.Close() // a pipe has nothing to flush
	}
}

func (p *process) doneWithin(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-p.done:
		return true
	case <-t.C:
		return false
	}
}

// stop ends the whole process group, and reads its output to the end. It reports whether SIGTERM
// was enough.
func (p *process) stop(grace time.Duration) bool {
	_ = proc.SignalGroup(p.cmd.Process.Pid, syscall.SIGTERM)
	gently := p.doneWithin(grace)
	_ = proc.SignalGroup(p.cmd.Process.Pid, syscall.SIGKILL) // also the guard
	closeAll(p.hold)
	p.doneWithin(appDrain)
	closeAll(p.output...)
	<-p.done
	return gently
}

// live is one life of the application. If it ended by itself, live tells how, and whether with an
// error.
func (a *application) live(ctx context.Context, rec *history.Recorder, env []string) (string, bool, error) {
	p, err := a.start(env)
	if err != nil {
		return "", false, fmt.Errorf("start the application: %w", err)
	}
	a.starts++
	rec.Event(history.Event{Kind: "note", Name: "the application starts"})
	asked := false
	select {
	case <-p.exited:
		p.doneWithin(appFlush)
	case <-ctx.Done():
		asked = true
	}
	if grace := cmp.Or(a.grace, appStop); !p.stop(grace) {
		notExamined(rec, fmt.Sprintf("What the application would have printed at its end: it still ran %v after "+
			"SIGTERM, and was killed.", grace))
	}
	state, last := p.cmd.ProcessState, a.out.takeLastWords()
	how := state.String()
	if !state.Success() && last != "" {
		how += ": " + last
	}
	const bySignal = 128 // and above, as shells report it
	switch {
	case asked && state.ExitCode() > 0 && state.ExitCode() < bySignal:
		notExamined(rec, "The application's answer to SIGTERM does not count as a failure: "+how)
		return "", false, nil
	case asked:
		return "", false, nil
	case !state.Success():
		a.failures++
		a.why = cmp.Or(a.why, how)
	}
	rec.Event(history.Event{Kind: "note", Name: "the application ends", Detail: how})
	return how, !state.Success(), nil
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
		ok := resp.StatusCode/100 == 2
		recordCall(rec, healthTarget, "GET", ok, resp.Status)
		if ok {
			a.healthy.Store(true)
		}
	}
}
