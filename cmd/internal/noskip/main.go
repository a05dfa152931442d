// Noskip runs "go test -json", prints the usual "go test" output, and then summarizes why tests were skipped.
//
//	noskip [-allowed FILE] go test -json ./...
//
// With -allowed, a skipped test counts as a failure unless its output contains one of the lines of FILE. This keeps
// a missing tool from silently disabling tests. In FILE, # starts a comment.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

func main() {
	allowed := flag.String("allowed", "", "a `file` with the only messages with which a test may skip")
	flag.Parse()
	if err := run(*allowed, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "noskip:", err)
		os.Exit(1)
	}
}

func run(allowedFile string, args []string) error {
	if len(args) == 0 {
		return errors.New("usage: noskip [-allowed FILE] go test -json ARGUMENTS")
	}
	maySkip := func(string) bool { return true }
	if allowedFile != "" {
		allowed, err := os.ReadFile(allowedFile)
		if err != nil {
			return err
		}
		maySkip = func(output string) bool { return allows(string(allowed), output) }
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = report(os.Stdout, events, maySkip)
	_, _ = io.Copy(os.Stdout, events) // report stops at the first line that is not an event
	return errors.Join(err, cmd.Wait())
}

// event is a line of "go test -json".
type event struct{ Action, Package, Test, Output string }

var errSkipped = errors.New("tests skipped, although this machine should have what they need")

// report reads test events, and prints each package's result, the output of failed tests and forbidden skips, and
// the reasons for the other skips. It returns an error if maySkip rejected a skip.
func report(w io.Writer, events io.Reader, maySkip func(output string) bool) error {
	running := map[string]map[string][]string{} // output by package and test
	ended := map[string]int{}                   // number of tests by final action
	refused := 0                                // number of forbidden skips
	var recap []string
	skipped := skips{}
	show := func(lines ...string) { _, _ = io.WriteString(w, strings.Join(lines, "")) }
	for d := json.NewDecoder(events); d.More(); {
		var e event
		if err := d.Decode(&e); err != nil {
			return fmt.Errorf("read the output of go test: %w", err)
		}
		if running[e.Package] == nil {
			running[e.Package] = map[string][]string{}
		}
		tests := running[e.Package]
		// An event without a test name is about the whole package.
		switch {
		case e.Test == "" && e.Action == "fail": // after a panic or timeout, running tests get no final event
			for _, name := range slices.Sorted(maps.Keys(tests)) {
				show(tests[name]...)
			}
		case e.Test == "" && e.Output != "PASS\n":
			show(e.Output)
		case e.Action == "output":
			tests[e.Test] = append(tests[e.Test], e.Output)
		case e.Action == "pass" || e.Action == "fail" || e.Action == "skip":
			forbidden := e.Action == "skip" && !maySkip(strings.Join(tests[e.Test], ""))
			if forbidden {
				refused++
			} else if e.Action == "skip" {
				skipped.add(e, tests[e.Test])
			}
			if forbidden || e.Action == "fail" {
				show(tests[e.Test]...)
				recap = append(recap, lastMessages(e.Test, tests[e.Test])...)
			}
			ended[e.Action]++
			delete(tests, e.Test)
		}
	}
	show(skipped.lines()...)
	show(recap...)
	show(fmt.Sprintf("%d passed, %d failed, %d skipped\n", ended["pass"], ended["fail"]+refused, ended["skip"]-refused))
	if refused > 0 {
		return fmt.Errorf("%d %w", refused, errSkipped)
	}
	return nil
}

// message matches the "file.go:line: " prefix of a test's log message.
var message = regexp.MustCompile(`^ +\w+\.go:\d+: `)

// lastMessages returns the first lines of a test's last few log messages. They are repeated at the end of the
// report, because long logs often bury them.
func lastMessages(test string, output []string) (lines []string) {
	const limit = 5
	for _, line := range output {
		if message.MatchString(line) {
			lines = append(lines, test+": "+strings.TrimSpace(line)+"\n")
		}
	}
	return lines[max(0, len(lines)-limit):]
}

// allows reports whether output contains one of the lines in allowed, ignoring comments and blank lines.
func allows(allowed, output string) bool {
	for line := range strings.Lines(allowed) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line != "" && strings.Contains(output, line) {
			return true
		}
	}
	return false
}
