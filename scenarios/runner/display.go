package runner

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/suite"
)

const (
	redrawEvery = 200 * time.Millisecond
	// longestSilence is for a log, which does not show the running scenarios.
	longestSilence = 30 * time.Second
	// longWait is when a log names what a scenario waits for.
	longWait = 5 * time.Second
	// estimateAfter is when the first scenarios have shown how fast this machine is.
	estimateAfter = 10 * time.Second
)

// display shows how far the scenarios of a run are. It prints a line for each finished scenario. On
// a terminal the lines below it show the running ones. With asJSON it prints each change as a line
// of JSON.
type display struct {
	w      io.Writer
	asJSON bool
	start  time.Time               // of the command: finished scenarios are shown with the time since then
	size   func() (cols, rows int) // of the terminal; nil if there is none

	printFounding func()                                // nil for no early summary
	failed        func(scenario string) (report string) // may be nil

	mu       sync.Mutex
	estimate *estimate
	expected map[string]bool // the scenarios that have not finished
	doubtful map[string]bool // inconclusive ones, which may run again
	total    int
	founding map[string]engine.Scenario // those that have no result yet
	first    time.Time                  // when the first scenario began
	running  []*runningScenario
	drawn    int // lines below the output
	drawnAt  time.Time
	printed  time.Time // the last line
	waited   bool      // a line has said that the only scenario is queued
}

type runningScenario struct {
	engine.Progress
	logged bool // a line has named its present wait
}

// newDisplay makes the display of one run. Its caller closes it.
func newDisplay(w io.Writer, asJSON bool, start time.Time, list []engine.Scenario) *display {
	d := &display{w: w, asJSON: asJSON, start: start, expected: map[string]bool{}, total: len(list),
		estimate: &estimate{}, doubtful: map[string]bool{}, founding: map[string]engine.Scenario{}, printed: time.Now()}
	for _, s := range list {
		d.expected[s.Name] = true
		if label.IsCore(s) {
			d.founding[s.Name] = s
		}
	}
	if f, ok := w.(*os.File); ok && !asJSON && term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb" {
		d.size = func() (int, int) {
			cols, rows, err := term.GetSize(int(f.Fd()))
			if err != nil {
				return 80, 24
			}
			return cols, rows
		}
	}
	return d
}

// show takes the progress of one scenario.
func (d *display) show(p engine.Progress) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.estimate.observe(p, time.Now())
	report := ""
	if reports.Status(p.Done) == reports.StatusFail && d.failed != nil {
		report = d.failed(p.Scenario)
	}
	if d.doubtful[p.Scenario] && p.Done == "" {
		delete(d.doubtful, p.Scenario)
		d.expected[p.Scenario] = true
		if !d.asJSON {
			d.print("%-19s runs again, alone this time, because the machine stalled", p.Scenario)
		}
	}
	changed := true
	if p.Done == "" {
		changed = d.update(p)
	} else {
		if reports.Status(p.Done) == reports.StatusInconclusive {
			d.doubtful[p.Scenario] = true
		}
		d.finish(p.Scenario)
	}
	if d.asJSON {
		if b, err := json.Marshal(p); err == nil && changed {
			_, _ = fmt.Fprintf(d.w, "%s\n", b)
		}
		return
	}
	if p.Done == "" {
		if d.size == nil {
			d.logWait(p)
		}
		if time.Since(d.drawnAt) >= redrawEvery {
			d.draw("")
		}
		return
	}
	switch {
	case d.total == 1: // the result follows at once
		p.Why = ""
	case reports.Status(p.Done) == reports.StatusPass:
		p.Why = strings.SplitAfter(p.Why, ". ")[0]
	}
	d.print("%-19s %s  %s", p.Scenario, reports.Status(p.Done).Word(), p.Why)
	if report != "" && d.total > 1 {
		d.draw("         report: " + text.OneLine(report) + "\n") // on one line, to be copied
	}
	_, founding := d.founding[p.Scenario]
	delete(d.founding, p.Scenario)
	if founding && len(d.founding) == 0 && len(d.expected) > 0 && d.printFounding != nil {
		_, _ = io.WriteString(d.w, d.erase())
		d.printFounding()
		d.draw("\n")
		d.print("the core scenarios have finished; %s to go", countScenarios(len(d.expected)))
	}
}

// logWait keeps a log from being silent for minutes.
func (d *display) logWait(p engine.Progress) {
	works := func(r *runningScenario) bool { return !strings.HasPrefix(r.Phase, suite.Queued) }
	longest := slices.MaxFunc(d.running, func(a, b *runningScenario) int {
		return cmp.Compare(a.WaitedSeconds, b.WaitedSeconds)
	})
	waitsLong := longest.WaitedSeconds >= longWait.Seconds()
	switch due := time.Since(d.printed) >= longestSilence; {
	case !slices.ContainsFunc(d.running, works) && (due || !d.waited && d.total == 1):
		d.waited = true
		d.print("%-19s %s", p.Scenario, p.Phase)
	case waitsLong && d.total == 1 && (due || !longest.logged):
		longest.logged = true
		d.print("%s", longest.activity())
	case waitsLong && due:
		d.print("%s; %s: %s", d.summary(), longest.Scenario, longest.activity())
	case due && d.total == 1:
		d.print("%s: %s", d.summary(), longest.activity())
	case due:
		d.print("%s", d.summary())
	}
}

func (d *display) print(format string, a ...any) {
	d.printed = time.Now()
	d.draw(wrapText(d.w, since(d.start)+"  ", text.OneLine(fmt.Sprintf(format, a...))))
}

// update reports whether the phase, its wait or the faults in force have changed.
func (d *display) update(p engine.Progress) bool {
	if d.first.IsZero() {
		d.first = time.Now()
	}
	for _, r := range d.running {
		if r.Scenario == p.Scenario {
			changed := r.Phase != p.Phase || r.Fault != p.Fault || r.WaitsFor != p.WaitsFor
			r.logged = r.logged && !changed
			r.Progress = p
			return changed
		}
	}
	d.running = append(d.running, &runningScenario{Progress: p})
	return true
}

func (d *display) finish(scenario string) {
	delete(d.expected, scenario)
	for i, r := range d.running {
		if r.Scenario == scenario {
			d.running = append(d.running[:i], d.running[i+1:]...)
			return
		}
	}
}

// draw prints a line, and below it the running scenarios if there is a terminal.
func (d *display) draw(line string) {
	if d.size == nil {
		_, _ = io.WriteString(d.w, line)
		return
	}
	var b strings.Builder
	b.WriteString(d.erase() + line)
	d.drawnAt = time.Now()
	if len(d.expected) > 0 {
		cols, rows := d.size()
		lines := []string{d.summary()}
		for _, r := range d.running {
			lines = append(lines, r.line())
		}
		lines = lines[:min(len(lines), max(rows-1, 1))]
		for _, l := range lines {
			b.WriteString(truncate(l, cols-1) + "\n")
		}
		d.drawn = len(lines)
	}
	_, _ = io.WriteString(d.w, b.String())
}

// erase returns what removes the running scenarios from the terminal.
func (d *display) erase() string {
	lines := d.drawn
	if lines == 0 {
		return ""
	}
	d.drawn = 0
	return fmt.Sprintf("\r\x1b[%dA\x1b[J", lines) // up to the first of these lines, then clear what is below
}

// summary is such as "12 of 32 finished, about 4 min left".
func (d *display) summary() string {
	s := "running"
	if d.total > 1 {
		s = fmt.Sprintf("%d of %d finished", d.total-len(d.expected), d.total)
	}
	if left := d.estimate.remaining(); left > 0 && time.Since(d.first) >= estimateAfter {
		s += fmt.Sprintf(", about %.0f min left", max(left.Minutes(), 1))
	}
	return s
}

// activity is the phase. A wait comes before it, because a terminal cuts the line.
func (r *runningScenario) activity() string {
	if r.WaitsFor == "" {
		return r.Phase
	}
	limit := fmt.Sprintf("%.0f s", r.LimitSeconds)
	if r.WaitedSeconds > r.LimitSeconds+1 {
		limit += ", extended while the machine stalls"
	}
	return fmt.Sprintf("waiting %.0f s (timeout %s) for %s (%s)", r.WaitedSeconds, limit, r.WaitsFor, r.Phase)
}

func (r *runningScenario) line() string {
	s := fmt.Sprintf("  %-19s %s", r.Scenario, r.activity())
	if r.Fault != "" {
		s += "  [active: " + r.Fault + "]"
	}
	if r.Ops > 0 {
		s += fmt.Sprintf("  %d ops, %d ok", r.Ops, r.OK)
	}
	return text.OneLine(s)
}

func truncate(s string, width int) string {
	if r := []rune(s); len(r) > width && width > 0 {
		return string(r[:width])
	}
	return s
}

// close removes the lines about running scenarios.
func (d *display) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.expected)
	d.draw("")
}

// listen opens the socket that the suite's processes write their progress to. They take its end as
// the command's.
func (d *display) listen(path string) (stop func(), err error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open the progress socket: %w", err)
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // closed by stop
			}
			go d.read(c)
		}
	}()
	return func() { _ = l.Close() }, nil
}

func (d *display) read(c net.Conn) {
	defer func() { _ = c.Close() }()
	sc := bufio.NewScanner(c)
	for sc.Scan() {
		var p engine.Progress
		if json.Unmarshal(sc.Bytes(), &p) == nil {
			d.show(p)
		}
	}
}
