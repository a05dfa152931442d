package explore

import (
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// nodeLogs are what the nodes of a run have written.
type nodeLogs struct {
	start time.Time // of the history
	text  map[string]string
}

func logsOf(w *simulation.World, start time.Time) nodeLogs {
	logs := nodeLogs{start, map[string]string{}}
	for _, m := range simulated.NodesOf(w) {
		if b, err := m.Root.Read(m.LogFile); err == nil { // a node that never started has none
			logs.text[m.Name] = string(b)
		}
	}
	return logs
}

// A logLine is a warning or an error, without its time and level.
type logLine struct{ node, text string }

var (
	// complaint matches the lines of nats-server and of membershipd.
	complaint = regexp.MustCompile(
		`(\d{4})[/-](\d\d)[/-](\d\d)[ T]([\d:.]+)Z? (?:\[(?:WRN|ERR|FTL)\]|level=(?:WARN|ERROR)) +(.*)`)
	// routine is what sound nodes log when they start or stop, or when a peer does.
	routine = regexp.MustCompile(`(?i)connect to route|waiting for routing|not established contact|` +
		`metalayer (blocking |async )?snapshot|shutting down|store is closed|plaintext passwords|readloop processing|` +
		`took too long|slow consumer|connection reset|broken pipe|i/o timeout|stream state (outdated|too short)|` +
		`copy was repaired|on catchup request|state is outdated|state from index errored: prior state|` +
		`detected prior state|falling behind|internal inconsistency on write|index errored: corrupt state`)
	// unhealthy is logged for each probe. It is routine too, unless the node still says so.
	unhealthy = regexp.MustCompile(`^Healthcheck failed`)
	// objectNames are in quotes, brackets or paths. Of many in the same trouble, any is the last.
	objectNames = regexp.MustCompile(`'[^']*'|\[[^\]]*\]|/data/[^ "\\]*/| node=\S+| from=\S+|\bmsg=`)
)

// lastErrors returns each node's last warning or error until a time of the history. It leaves out
// the nodes that were ready, unless all were.
func (l nodeLogs) lastErrors(at int64, ready []string) (last []logLine) {
	for _, node := range slices.Sorted(maps.Keys(l.text)) {
		if len(ready) < len(l.text) && slices.Contains(ready, node) {
			continue
		}
		for text := range l.complaints(node, at) {
			last = append(last, logLine{node, text})
			break
		}
	}
	return last
}

const (
	errorsOfNode   = 8 // how many of its last warnings and errors a finding keeps
	stillUnhealthy = 3 * time.Second
)

// recent returns each node's last warnings and errors that differ in more than their particulars,
// the oldest first.
func (l nodeLogs) recent(at int64) (all []string) {
	for _, node := range slices.Sorted(maps.Keys(l.text)) {
		first, seen := len(all), map[string]bool{}
		for text := range l.complaints(node, at) {
			if kind := (logLine{node, text}).withoutRunDetails(); !seen[kind] {
				all, seen[kind] = slices.Insert(all, first, node+": "+text), true
			}
			if len(seen) == errorsOfNode {
				break
			}
		}
	}
	return all
}

// complaints goes back through a node's warnings and errors, from a time of the history; 0 means
// its end.
func (l nodeLogs) complaints(node string, at int64) iter.Seq[string] {
	until := l.start.Add(time.Duration(at))
	return func(yield func(string) bool) {
		for _, line := range slices.Backward(strings.Split(l.text[node], "\n")) {
			m := complaint.FindStringSubmatch(line)
			if m == nil || routine.MatchString(line) {
				continue
			}
			t, err := time.Parse(time.DateTime, strings.Join(m[1:4], "-")+" "+m[4])
			if err != nil || at != 0 && t.After(until) {
				continue
			}
			recent := at != 0 && until.Sub(t) <= stillUnhealthy
			if unhealthy.MatchString(m[5]) && !recent {
				continue
			}
			if !yield(m[5]) {
				return
			}
		}
	}
}

func (l logLine) withoutRunDetails() string {
	return withoutRunDetails(objectNames.ReplaceAllString(l.text, ""))
}
