// Package discover is 'chaos init'. It reads how people describe their deployment of NATS, and
// writes an experiment for it.
//
//	Compose · Kubernetes · configurations · stream files · a running cluster
//	    └──> Draft: servers, streams, applications ──> chaos.yaml, and chaos.d for what has no file
package discover

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/experiment"
)

// Outcome is what became of something that was looked for.
type Outcome string

// Outcomes, in the order of a report.
const (
	Found    Outcome = "found"
	Guessed  Outcome = "guessed"
	LeftOut  Outcome = "left out"
	NotFound Outcome = "not found"
	ToDo     Outcome = "to do" // the experiment cannot run before
)

var outcomes = []Outcome{Found, Guessed, LeftOut, NotFound, ToDo}

// Note is one line of a report.
type Note struct {
	Outcome Outcome `json:"outcome"`
	Text    string  `json:"text"`
}

// Report tells what was found, and what was written.
type Report struct {
	Notes []Note   `json:"notes"`
	Wrote []string `json:"wrote"`
	Ready bool     `json:"ready"` // nothing is left to do
}

// Text returns the report for a terminal. It ends with the command that runs the experiment.
func (r Report) Text(command string) string {
	var b strings.Builder
	for _, n := range r.Notes {
		b.WriteString(text.Wrap(fmt.Sprintf("%-11s", n.Outcome), n.Text, 80))
	}
	b.WriteString("to try --from or --app, first remove " + strings.Join(r.Wrote, " and ") + "\n")
	when := "now"
	if !r.Ready {
		when = "do what is left, then"
	}
	return fmt.Sprintf("%swrote %s; %s run: %s\n", &b, strings.Join(r.Wrote, " and "), when, command)
}

// Draft is an experiment that is not written yet. The first source with servers gives the cluster.
// Streams and consumers add up.
type Draft struct {
	App    string // a command line; it replaces the applications that are found
	Server string // for sources that name no release; "" for the latest one
	// Releases lists those of nats-server, oldest first. It is asked about tags such as 2.10.
	Releases func() ([]string, error)
	// Check tries the experiment as a run would, and builds and starts nothing. It may be nil.
	Check func(*experiment.File) error

	path        string // of the experiment
	written     bool   // this draft has created that file
	side        sideFolder
	secrets     secrets
	sites       []*site // the first is the main cluster
	objects     []objectFile
	application applicationSection
	restarts    policies // of the clients that App stands for
	credentials []string // files
	notes       []Note
	code        codeIndex

	provisional bool   // the sources lack something, so the next draft may replace this one
	awaited     []Note // what the user must add to them
	blocked     bool   // no run can read the experiment before the user has followed the report
}

// New begins the experiment at a path, and removes a provisional one there that has no edits. End it with
// [Draft.Write] or [Draft.Discard].
func New(path string) (*Draft, error) {
	if exists(path) {
		if err := removeProvisional(path); err != nil {
			return nil, err
		}
	}
	path, err := filepath.Abs(path)
	return &Draft{path: path, side: newSideFolder(path), code: codeIndex{filepath.Dir(path), map[string]code{}},
		secrets: secrets{values: map[string]string{}, awaited: map[string][]string{}}}, err
}

// Discard removes what the draft has written.
func (d *Draft) Discard() {
	if d.written {
		_ = os.Remove(d.path) // the next attempt names a file that is left
	}
	d.side.remove()
}

func (d *Draft) note(o Outcome, format string, args ...any) {
	d.notes = withNote(d.notes, o, fmt.Sprintf(format, args...))
}

func withNote(notes []Note, o Outcome, text string) []Note {
	if wd, err := os.Getwd(); err == nil && wd != "/" {
		text = strings.ReplaceAll(text, wd+"/", "")
	}
	if n := (Note{o, text}); !slices.Contains(notes, n) {
		return append(notes, n)
	}
	return notes
}

// rel returns a path as the experiment names it.
func (d *Draft) rel(path string) string { return relativeTo(filepath.Dir(d.path), path) }

func relativeTo(dir, path string) string {
	if rel, err := filepath.Rel(dir, path); err == nil {
		return rel
	}
	return path
}

func isBelow(dir, path string) bool { return filepath.IsLocal(relativeTo(dir, path)) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// some lists the first few names.
func some(names []string) string {
	const shown = 6
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
