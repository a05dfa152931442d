package runner

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/base/proc"
)

// childGrace is how long a child may take to remove its cluster after Ctrl-C.
const childGrace = 4 * time.Minute

// Interrupted is the status of a round whose context ended first.
const Interrupted reports.Status = "interrupted"

// Round is the result of a run in a process of its own.
type Round struct {
	Seed    uint64         `json:"seed"`
	Code    int            `json:"exit"`
	Seconds float64        `json:"seconds"`
	Status  reports.Status `json:"status"`        // the worst of all scenarios, or Interrupted
	Why     string         `json:"why,omitempty"` // of a pass: what was not examined
	Ops     int            `json:"ops"`
	Bundle  string         `json:"bundle,omitempty"` // the output folder of a round that did not pass
}

// RunChild does what [Run] does in a process of its own. When ctx ends the child is interrupted
// once, and has the time to remove its cluster.
func RunChild(ctx context.Context, o Options) Round {
	r := Round{Seed: o.Seed}
	began := time.Now()
	var out, errOut bytes.Buffer
	self, err := os.Executable()
	if err == nil {
		cmd := exec.CommandContext(ctx, self, o.args()...)
		cmd.Stdout, cmd.Stderr = &out, &errOut
		interruptOnce(cmd, childGrace)
		err = cmd.Run()
	}
	r.Seconds = time.Since(began).Seconds()
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		r.Code = exit.ExitCode()
	case err != nil:
		r.Code, r.Why = 3, err.Error() // as if nothing was shown
	}
	r.read(out.Bytes(), errOut.String())
	if ctx.Err() != nil && r.Status == reports.StatusInconclusive {
		r.Status = Interrupted
	}
	if r.Status != reports.StatusPass {
		r.Bundle = o.Out
	}
	return r
}

// read takes the verdict from the last line, which holds all proofs. The worst one counts.
func (r *Round) read(stdout []byte, stderr string) {
	lines := bytes.Split(bytes.TrimSpace(stdout), []byte("\n"))
	var last struct {
		Proofs []struct {
			Status reports.Status `json:"status"`
			Why    string         `json:"why"`
			Ops    int            `json:"ops"`

			NotExamined []string `json:"not_examined"`
		} `json:"proofs"`
	}
	if err := json.Unmarshal(lines[len(lines)-1], &last); err != nil || len(last.Proofs) == 0 {
		r.Status = reports.StatusInconclusive
		r.Why = strings.TrimSpace(r.Why + " " + strings.TrimSpace(stderr))
		return
	}
	rank := map[reports.Status]int{reports.StatusPass: 0, reports.StatusNotRun: 1, reports.StatusInconclusive: 2,
		reports.StatusFail: 3}
	r.Status = reports.StatusPass
	for _, p := range last.Proofs {
		r.Ops += p.Ops
		if rank[p.Status] > rank[r.Status] {
			r.Status, r.Why = p.Status, p.Why
		}
		if r.Status == reports.StatusPass && len(p.NotExamined) > 0 {
			r.Why = strings.TrimSpace(r.Why + " Not checked: " + strings.Join(p.NotExamined, " "))
		}
	}
	if r.Code != 0 && r.Status == reports.StatusPass { // the proofs passed, and the run failed otherwise
		r.Status, r.Why = reports.StatusInconclusive, strings.TrimSpace(stderr)
	}
}

// args are the arguments of 'chaos run' for the options.
func (o Options) args() []string {
	a := []string{"run", o.Scenarios, "--json", "--procs", fmt.Sprint(o.Procs), "--sut", o.SUT, "--backend", o.Backend,
		"--seed", fmt.Sprint(o.Seed), "--out", o.Out}
	if o.FileSystem != "" {
		a = append(a, "--file-system", string(o.FileSystem))
	}
	if o.Sync != "" {
		a = append(a, "--sync", o.Sync)
	}
	if o.Full {
		a = append(a, "--full")
	}
	if o.Random.For > 0 {
		a = append(a, "--for", o.Random.For.String())
	}
	if o.Random.AllowQuorumLoss {
		a = append(a, "--allow-quorum-loss")
	}
	for _, n := range o.Random.OnlyFaults {
		a = append(a, "--only-faults", fmt.Sprint(n))
	}
	if o.Previous != "" {
		a = append(a, "--previous", o.Previous)
	}
	return a
}

// interruptOnce puts a command into a process group of its own. The terminal's Ctrl-C then reaches
// this process alone, which passes one interrupt on: a second one would end the command before it
// has cleaned up.
func interruptOnce(cmd *exec.Cmd, grace time.Duration) {
	cmd.SysProcAttr = proc.OwnGroup()
	cmd.Cancel = func() error { return proc.SignalGroup(cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = grace
}
