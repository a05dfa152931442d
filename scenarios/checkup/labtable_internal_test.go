//go:build lab

package checkup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// labAge is how long a state lasts before the tools look. It exceeds the thresholds of all three.
const labAge = 75 * time.Second

// TestLab prints a table of what 'chaos check', 'nats audit' and 'nats server check' report for each state of a
// cluster. It needs the nats command on the PATH:
//
//	go test -tags lab -run TestLab -parallel 14 -v ./scenarios/checkup
func TestLab(t *testing.T) {
	_, err := exec.LookPath("nats")
	noError(t, err)
	rows := make([]string, len(labStates))
	t.Cleanup(func() { t.Log("\n" + strings.Join(rows, "")) })
	for i, state := range labStates {
		t.Run(state.name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			state.bring(l)
			await.Sleep(t.Context(), labAge)
			ignore := []string{"sync-interval", "temporary-store"} // they are the same in every state
			live := l.alarms(Run(t.Context(), []Source{l.servers.connect(t, "sys"), l.servers.connect(t, "app")}, ignore))
			if strings.HasPrefix(state.name, "healthy") != (len(live) == 0) {
				t.Errorf("chaos check finds %q", live)
			}
			file := filepath.Join(t.ArtifactDir(), "audit.zip")
			l.nats("sys", "audit gather --no-progress --output", file)
			rows[i] = fmt.Sprintf("| %s | %s | %s | %s | %s |\n", state.name, cell(live),
				cell(l.alarms(RunArchive(t.Context(), file, ignore))), cell(l.audit(file)), cell(l.serverCheck()))
		})
	}
}

func cell(alarms []string) string { return cmp.Or(strings.Join(sortedUnique(alarms), ", "), "-") }

func (l *lab) alarms(r *Report, err error) (ids []string) {
	noError(l.t, err)
	noError(l.t, r.Write(l.t.Output(), false))
	for _, f := range r.Findings {
		if f.Severity.AtLeast(Warning) {
			ids = append(ids, f.ID)
		}
	}
	if len(r.Missing) > 0 {
		ids = append(ids, "incomplete")
	}
	return ids
}

// nats returns what the nats command prints. Its exit code only repeats that.
func (l *lab) nats(user, command string, args ...string) []byte {
	cmd := exec.CommandContext(l.t.Context(), "nats", append(strings.Fields("--no-context "+command), args...)...)
	cmd.Env = append(os.Environ(), "NATS_URL="+l.servers[0].ClientURL(), "NATS_USER="+user, "NATS_PASSWORD="+user)
	cmd.Stderr = l.t.Output()
	out, _ := cmd.Output()
	return out
}

// audit returns the checks of 'nats audit' that warn or fail.
func (l *lab) audit(file string) (codes []string) {
	var analysis struct {
		Checks []struct {
			Check    struct{ Code, Name string }
			Outcome  string `json:"outcome_string"`
			Examples json.RawMessage
		}
	}
	noError(l.t, json.Unmarshal(l.nats("sys", "audit analyze --json", file), &analysis))
	if len(analysis.Checks) == 0 {
		l.t.Fatal("nats audit has made no checks")
	}
	for _, c := range analysis.Checks {
		if c.Outcome != "PASS" && c.Outcome != "SKIP" {
			codes = append(codes, c.Check.Code)
			l.t.Logf("%s", c)
		}
	}
	return codes
}

// serverCheck returns the checks of 'nats server check' that are not OK. They get the names and
// thresholds that an operator who knows the cluster would give them.
func (l *lab) serverCheck() (names []string) {
	ask := func(user, name, flags string) {
		var result struct {
			Status            string
			Warning, Critical []string
		}
		noError(l.t, json.Unmarshal(l.nats(user, "server check --format json "+name+" "+flags), &result))
		if result.Status != "OK" {
			names = append(names, name)
			l.t.Log(name, result)
		}
	}
	ask("sys", "meta", "--expect 3 --lag-critical 200 --seen-critical 10s")
	ask("app", "jetstream", "--streams-warn 80 --streams-critical 95")
	ask("app", "consumer", fmt.Sprint("--stream ORDERS --consumer billing --outstanding-ack-critical ", labAckWindow))
	for name, config := range l.streams {
		flags := "--stream " + name + " --peer-expect 3 --peer-lag-critical 200 --peer-seen-critical 10s"
		if config.Mirror != nil {
			flags += " --lag-critical 1 --seen-critical 30s"
		}
		ask("app", "stream", flags)
	}
	return names
}
