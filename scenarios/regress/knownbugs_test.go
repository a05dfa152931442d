package regress_test

// This file checks that the data about known bugs is consistent: sut/internal/serverbugs/bugs.yaml,
// testdata/findings.yaml and the finding files. knownbugs_page_test.go generates the manual's tables from that data.

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/knownbugs"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/health"
)

const root = "../../"

// findingsFile is the content of testdata/findings.yaml, whose comments explain each list.
type findingsFile struct {
	Remaining []remainingLoss
	Open      []openFinding
	Untraced  []struct{ Name, Harm, What string }
	Older     []struct{ Name, Flags, Release, What string }
	Notes     map[string]bugNote
}

// A remainingLoss is a bug of nats-server or nats.go that the daemon does not prevent in every case.
type remainingLoss struct{ Name, Workaround, When, What string }

// An openFinding is a failure of the daemon that is not confirmed as fixed.
type openFinding struct{ Name, What, Cause, Why string }

// A bugNote holds further facts about a bug in bugs.yaml, which no program needs.
type bugNote struct {
	Text, Cause        string
	Shared, Documented bool
}

func readFindings(t *testing.T) findingsFile {
	source, err := os.ReadFile("testdata/findings.yaml")
	if err != nil {
		t.Fatal(err)
	}
	decoder := yaml.NewDecoder(bytes.NewReader(source))
	decoder.KnownFields(true)
	var findings findingsFile
	if err := decoder.Decode(&findings); err != nil {
		t.Fatal(err)
	}
	return findings
}

// remains reports whether the named bug or finding is listed as still losing data in the daemon.
func (f findingsFile) remains(name string) bool {
	return slices.ContainsFunc(f.Remaining, func(r remainingLoss) bool { return r.Name == name })
}

func TestEachFindingIsDescribed(t *testing.T) {
	findings := readFindings(t)
	described := map[string][]string{}
	for _, f := range findings.Open {
		described["open"] = append(described["open"], f.Name)
		if f.What == "" || !slices.Contains([]string{"traced", "inferred", "unknown"}, f.Cause) {
			t.Errorf("the open finding %s needs a description and a cause", f.Name)
		}
	}
	for _, f := range findings.Untraced {
		described["untraced"] = append(described["untraced"], f.Name)
		if f.What == "" || f.Harm == "" {
			t.Errorf("the untraced finding %s needs a description and a harm", f.Name)
		}
	}
	for _, dir := range []string{"open", "untraced"} {
		var files []string
		for _, file := range findingFiles(t, dir) {
			files = append(files, strings.TrimSuffix(filepath.Base(file), ".json"))
		}
		slices.Sort(files)
		slices.Sort(described[dir])
		if !slices.Equal(files, described[dir]) {
			t.Errorf("testdata/%s has the findings\n%v\nbut findings.yaml describes\n%v", dir, files, described[dir])
		}
	}
	for id := range findings.Notes {
		if knownbugs.Find(id).ID == "" {
			t.Errorf("findings.yaml has a note for %s, which is not in bugs.yaml", id)
		}
	}
}

// Files of membershipd's fixed bugs are only regression tests, and need no description. A script is named after its
// bug, and so is the finding that it was shrunk from.
func TestEachServerFindingIsDescribed(t *testing.T) {
	described := map[string]bool{} // by path from the repository root
	for _, b := range knownBugs(t) {
		described[b.Link] = true
		if script := findingPath("scripts", b.ID); exists(root + script) {
			described[script] = true
		}
	}
	for _, older := range readFindings(t).Older {
		if older.Name == "" {
			continue
		}
		file := findingPath("", older.Name)
		described[file] = true
		if !exists(root + file) {
			t.Errorf("findings.yaml describes %s, which does not exist", file)
		}
	}
	for _, dir := range []string{"", "generated", "scripts"} {
		for _, file := range findingFiles(t, dir) {
			f, err := explore.ReadFinding(file)
			if err != nil {
				t.Fatal(err)
			}
			name := strings.TrimSuffix(filepath.Base(file), ".json")
			if f.Build != "membershipd" && !described[findingPath(dir, name)] && !described[findingPath("scripts", name)] {
				t.Errorf("nothing describes %s; add the finding to bugs.yaml or findings.yaml", file)
			}
		}
	}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func TestBugsOfTheDaemonAreListed(t *testing.T) {
	findings := readFindings(t)
	for _, id := range inherited {
		if !findings.remains(id) && !findings.Notes[id].Shared {
			t.Errorf("membershipd has the bug %s too: in findings.yaml, list it as remaining or mark it as shared", id)
		}
	}
	for id, note := range findings.Notes {
		if note.Shared && knownbugs.Find(id).Loses {
			t.Errorf("%s loses data in membershipd: in findings.yaml, list it as remaining instead of shared", id)
		}
	}
	server, err := membershipd.DescribeServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range findings.Remaining {
		preventsLoss := func(w health.Workaround) bool { return w.Name == r.Workaround && w.Harm == "loss" }
		if r.Workaround != "" && !slices.ContainsFunc(server.Workarounds, preventsLoss) {
			t.Errorf("%s names %s, which is not a workaround against a loss", r.Name, r.Workaround)
		}
	}
}

// findingFiles returns the finding files in a directory below testdata.
func findingFiles(t *testing.T, dir string) []string {
	files, err := filepath.Glob(path.Join("testdata", dir, "*.json"))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// losesData reports whether the code of a failure means lost or altered data.
func losesData(code string) bool {
	harm := check.Spec{}.Harm(check.Result{Code: code})
	return harm == check.HarmLost || harm == check.HarmAltered
}

func knownBugs(t *testing.T) []knownbugs.Bug {
	source, err := knownbugs.Source.ReadFile("bugs.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var table struct{ Bugs []knownbugs.Bug }
	if err := yaml.Unmarshal(source, &table); err != nil {
		t.Fatal(err)
	}
	return table.Bugs
}

// stalls lists the bugs that fail a run with a loss code only because a consumer delivers too late. They skip nothing.
var stalls = []string{"5995", "7984", "8488", "resume-stalls", "rate-limit"}

func TestBugsThatShowAsLossesSaySo(t *testing.T) {
	known, findings := knownBugs(t), readFindings(t)
	codes := codesByBug(t, known)
	for _, b := range known {
		showsAsLoss := findings.remains(b.ID) || slices.ContainsFunc(codes[b.ID], losesData)
		if slices.Contains(stalls, b.ID) {
			if b.Loses || !showsAsLoss {
				t.Errorf("%s does not belong among the stalls", b.ID)
			}
		} else if showsAsLoss && !b.Loses {
			t.Errorf("%s can fail a run with %v: give it 'loses: true' in bugs.yaml", b.ID, codes[b.ID])
		}
	}
}

// codesByBug collects how each bug fails a run: from its symptoms, its finding, and the track record.
func codesByBug(t *testing.T, known []knownbugs.Bug) map[string][]string {
	codes := map[string][]string{}
	for _, s := range knownbugs.Symptoms() {
		for id := range s.Bugs {
			codes[id] = append(codes[id], s.Codes...)
		}
	}
	for _, b := range known {
		if path.Ext(b.Link) == ".json" {
			codes[b.ID] = append(codes[b.ID], codeOf(t, root+b.Link))
		}
	}
	err := regress.WithAll(func(published []regress.PublishedBug) error {
		for _, b := range published {
			for _, s := range b.Signatures {
				codes[b.ID] = append(codes[b.ID], s.Codes...)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return codes
}

func codeOf(t *testing.T, finding string) string {
	f, err := explore.ReadFinding(finding)
	if err != nil {
		t.Fatal(err)
	}
	return f.Code
}
