// Package guide lets tests follow a page of the manual: it runs the page's commands, and compares what they print
// with the output that the page shows. Only tests import this package.
//
// A fenced block marked "sh" holds commands. A block marked "text" holds lines that the nearest "sh" block above it
// prints. All commands run in one shell, so variables and the working directory carry over, as they do for a reader.
package guide

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Page is the Markdown text of a page, or of some of its sections.
type Page string

// Read returns the page in the named file, without the sections that have the given second-level headings. Tests
// name the sections that they cannot run, so that a new section is tested by default.
func Read(file string, without ...string) (Page, error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	const mark = "\n## "
	sections := strings.Split(string(content), mark)
	for _, heading := range without {
		i := slices.IndexFunc(sections, func(s string) bool { return strings.HasPrefix(s, heading+"\n") })
		if i < 0 {
			return "", fmt.Errorf("%s has no section %q", file, heading)
		}
		sections = slices.Delete(sections, i, i+1)
	}
	return Page(strings.Join(sections, mark)), nil
}

// Replace replaces each old string with the new string that follows it, in a single pass. Tests use it to swap the
// page's addresses and names for their own. Replace fails if the page lacks one of the old strings, because the
// commands might then reach something that does not belong to the test.
func (p Page) Replace(oldNew ...string) (Page, error) {
	for pair := range slices.Chunk(oldNew, 2) {
		if !strings.Contains(string(p), pair[0]) {
			return "", fmt.Errorf("the page does not contain %q", pair[0])
		}
	}
	return Page(strings.NewReplacer(oldNew...).Replace(string(p))), nil
}

var fencedBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// Block returns the content of the first fenced block in the given language, or "" if there is none.
func (p Page) Block(language string) string {
	for _, m := range fencedBlock.FindAllStringSubmatch(string(p), -1) {
		if m[1] == language {
			return m[2]
		}
	}
	return ""
}

// step is a block of commands, and the output that the page shows for it.
type step struct{ commands, shown string }

func (p Page) steps() ([]step, error) {
	blocks := fencedBlock.FindAllStringSubmatch(string(p), -1)
	if 2*len(blocks) != strings.Count(string(p), "```") {
		return nil, errors.New("a fenced block is indented or not closed")
	}
	var steps []step
	for _, m := range blocks {
		switch {
		case m[1] == "sh":
			steps = append(steps, step{commands: m[2]})
		case m[1] == "text" && len(steps) > 0:
			steps[len(steps)-1].shown += m[2]
		}
	}
	if len(steps) == 0 {
		return nil, errors.New("the page has no commands")
	}
	return steps, nil
}

// endOfStep separates the output of one step from the next.
const endOfStep = "--- end of step ---"

// Follow runs the page's commands in bash, in the directory dir and with exactly the environment env. It returns
// everything that they printed. It fails if a command fails, or does not print a line that the page shows.
func (p Page) Follow(ctx context.Context, dir string, env []string) (string, error) {
	steps, err := p.steps()
	if err != nil {
		return "", err
	}
	var script strings.Builder
	script.WriteString("set -euo pipefail\n")
	for _, s := range steps {
		script.WriteString(s.commands + "echo '" + endOfStep + "'\n")
	}
	cmd := exec.CommandContext(ctx, "bash", "-c", script.String())
	cmd.Dir = dir
	cmd.Env = env
	cmd.WaitDelay = time.Second // a command may outlive a killed shell and keep the pipe open
	out, err := cmd.CombinedOutput()
	printed := strings.Split(string(out), endOfStep+"\n")
	if err != nil {
		failed := steps[min(len(printed), len(steps))-1]
		return string(out), fmt.Errorf("%w in this block:\n%s", err, failed.commands)
	}
	if len(printed) <= len(steps) {
		return string(out), errors.New("the shell exited before the end of the page")
	}
	var errs []error
	for i, s := range steps {
		for line := range strings.Lines(s.shown) {
			if !strings.Contains(normalizeOutput(printed[i]), normalizeOutput(line)) {
				errs = append(errs, fmt.Errorf("this block does not print %q:\n%s", line, s.commands))
			}
		}
	}
	return string(out), errors.Join(errs...)
}

var (
	// varying matches the output that differs between runs: a time of day, a revision, and the nodes that have
	// confirmed a change. On a busy machine, a node can be too slow to confirm.
	varying = regexp.MustCompile(`\d\d:\d\d:\d\d|\(revision \d+\).*|"revision":\d+|,"(applied|pending)":\[[^]]*]`)
	spaces  = regexp.MustCompile(`\s+`)
)

// normalizeOutput returns output without its varying parts, and with each run of white space reduced to one space.
func normalizeOutput(output string) string {
	return strings.TrimSpace(spaces.ReplaceAllString(varying.ReplaceAllString(output, ""), " "))
}
