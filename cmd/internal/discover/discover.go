// Package discover implements 'chaos init'. It reads the files that describe a NATS deployment, or a snapshot
// of a running cluster, and writes an experiment file that tests the same deployment.
//
// # Approach
//
// The caller creates a [Draft], adds sources with [Draft.AddPath], [Draft.AddText] or [Draft.AddRunning], and
// calls [Draft.Write]. The first source that has servers defines the cluster. Within one folder, Compose files
// take precedence over Kubernetes manifests, and manifests over plain nats-server configurations. Streams and
// consumers accumulate from all sources. Helm charts are recognised but not rendered.
//
// Deployment files rarely say outright which service is the application or which release runs, so much of this
// package is heuristic. Guesses and omissions are recorded as a [Note] in the [Report] for the user to review.
//
// # Invariants
//
//   - The user's files are only read. An existing experiment is replaced only if it is provisional and
//     unedited.
//   - A server's configuration is never guessed. If it cannot be known, the experiment names a file that the user must
//     write, and a run refuses the experiment until then.
//   - Values that look like secrets are written to the experiment as references to variables (see secrets.go).
//
// # Terms
//
//   - A run is a later execution of the experiment by 'chaos run'.
//   - A site is one cluster or one standalone server. The main site may have others linked to it by gateways or
//     leaf node connections.
//   - A project is a set of Compose files together with the active profiles.
//   - The application is the user's NATS clients: Compose services, Go programs, or the command given with
//     --app.
//   - The support directory, chaos.d for chaos.yaml, holds generated files that the experiment refers to.
//   - An experiment is provisional if it was written from incomplete sources.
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

// Outcome classifies a [Note].
type Outcome string

// The outcomes, in the order in which a report lists them.
const (
	Found    Outcome = "found"
	Guessed  Outcome = "guessed"
	LeftOut  Outcome = "left out"
	NotFound Outcome = "not found"
	ToDo     Outcome = "to do" // the user must act before running the experiment
)

var outcomes = []Outcome{Found, Guessed, LeftOut, NotFound, ToDo}

// Note is one line of a report.
type Note struct {
	Outcome Outcome `json:"outcome"`
	Text    string  `json:"text"`
}

// Report tells the user what was found and which files were written.
type Report struct {
	Notes []Note   `json:"notes"`
	Wrote []string `json:"wrote"`
	Ready bool     `json:"ready"` // no note has the outcome ToDo
}

// Text formats the report for a terminal. It ends with command, the command line that runs the experiment.
func (r Report) Text(command string) string {
	var b strings.Builder
	for _, n := range r.Notes {
		b.WriteString(text.Wrap(fmt.Sprintf("%-11s", n.Outcome), n.Text, 80))
	}
	b.WriteString("to run 'chaos init' again with other flags, first remove " + strings.Join(r.Wrote, " and ") + "\n")
	when := "now"
	if !r.Ready {
		when = "complete each 'to do' above, then"
	}
	return fmt.Sprintf("%swrote %s; %s run: %s\n", &b, strings.Join(r.Wrote, " and "), when, command)
}

// Draft is an experiment under construction. The first source that has servers defines the cluster; streams and
// consumers accumulate from all sources.
type Draft struct {
	App    string // the application's command line; overrides any discovered application
	Server string // the nats-server release to use if no source names one; "" for the latest
	// Releases lists the nats-server releases, oldest first. It resolves image tags such as 2.10.
	Releases func() ([]string, error)
	// Check validates the experiment as a run would, without building or starting anything. It may be nil.
	Check func(*experiment.File) error

	path        string // absolute path of the experiment file
	written     bool   // this draft created the file at path
	supportDir  supportDir
	secrets     secrets
	sites       []*site // the first is the main cluster
	objects     []objectFile
	application applicationSection
	restarts    restartPolicies // policies of the discovered clients, which App inherits
	credentials []string        // paths of .creds files
	notes       []Note
	projects    projectReader

	provisional   bool   // the sources lack something, so the next draft may replace this one
	missingInputs []Note // what the user must add to the sources
	unloadable    bool   // the experiment cannot be loaded until the user acts on the report
}

// New starts a draft of the experiment at path. If the file exists, New removes it if it is provisional and
// unedited, and fails otherwise. The caller must finish with [Draft.Write] or [Draft.Discard]. The
// draft uses docker to read the images of Compose services.
func New(path string, docker Docker) (*Draft, error) {
	if exists(path) {
		if err := removeProvisional(path); err != nil {
			return nil, err
		}
	}
	path, err := filepath.Abs(path)
	return &Draft{path: path, supportDir: newSupportDir(path),
		projects: projectReader{
			codeIndex: codeIndex{root: filepath.Dir(path), byPath: map[string]codeEvidence{}},
			images:    &imageCache{docker: docker, known: map[string]serviceImage{}},
		},
		secrets: secrets{values: map[string]string{}, unsetVarsByFile: map[string][]string{}}}, err
}

// Discard removes what the draft has written.
func (d *Draft) Discard() {
	if d.written {
		_ = os.Remove(d.path) // if this fails, the next 'chaos init' reports the leftover file
	}
	d.supportDir.remove()
}

func (d *Draft) note(o Outcome, format string, args ...any) {
	d.notes = withNote(d.notes, o, fmt.Sprintf(format, args...))
}

// withNote appends a note unless it is a duplicate. Paths in text become relative to the working directory.
func withNote(notes []Note, o Outcome, text string) []Note {
	if wd, err := os.Getwd(); err == nil && wd != "/" {
		text = strings.ReplaceAll(text, wd+"/", "")
	}
	if n := (Note{o, text}); !slices.Contains(notes, n) {
		return append(notes, n)
	}
	return notes
}

// rel returns path relative to the experiment's directory, which is how the experiment refers to files.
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

// listNames joins the first few names with commas and counts the rest.
func listNames(names []string) string {
	const shown = 6
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// plural returns, for example, "1 node" or "3 nodes".
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
