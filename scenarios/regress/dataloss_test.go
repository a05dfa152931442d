package regress_test

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/knownbugs"
	"github.com/unibus/unibus/sut/membershipd"
)

const (
	root     = "../../"
	lossPage = root + "DATA-LOSS.md"
)

// A remainingLoss is a bug of nats-server or nats.go that the daemon does not prevent in every case.
type remainingLoss struct {
	name       string // of a known bug or an open finding
	workaround string // that prevents the other cases
	when, what string
}

var remaining = []remainingLoss{{
	name: "paced-skip", workaround: "paced-skip",
	when: "A consumer is delaying a message, for its rate limit or the replay policy `original`.",
	what: "The ack floor may already cover the message. A restart skips it if a purge or expiry came within a " +
		"second of the restart, or of the previous delivery.",
}, {
	name: "start-time-filters", workaround: "consumer-start",
	when: "You create an ephemeral consumer with one replica, a start time and several filters, while its node " +
		"starts or catches up.",
	what: "It can skip its first messages. Make it durable, or give it a start sequence.",
}, {
	name: "mirror-shifted",
	when: "A mirror with one replica and `discard: new` is full.",
	what: "It skips messages, and stores later ones at lower sequences than its origin.",
}, {
	name: "expected-wildcard",
	when: "A publish to a replicated stream has a wildcard in `Nats-Expected-Last-Subject-Sequence-Subject`.",
	what: "The check overlooks a publish in flight that lacks this header, so both can succeed. Give all writers " +
		"the same wildcard.",
}, {
	name: "batch-at-limit", workaround: "batch-at-limit",
	when: "A stream with one replica commits an atomic batch, just as other writes use up `--max-store`, " +
		"`--max-memory` or the limit of all streams.",
	what: "The batch is not acknowledged, but a part of it stays.",
}, {
	name: "batch-evicts", workaround: "batch-evicts",
	when: "A stream has `discard_new_per_subject`, and `max_msgs` or `max_bytes`. During an atomic batch, a source " +
		"or a schedule writes to the same subject, or an edit lowers the limit.",
	what: "The batch can evict stored messages.",
}, {
	name: "never-expires", workaround: "open-limits",
	when: "You use `nats stream restore` on a snapshot from before nats-server 2.15.",
	what: "`max_age` removes messages with `Nats-TTL: never`. Restore without `max_age` and set it afterwards, or " +
		"use `membershipd move`.",
}}

func remains(name string) bool {
	return slices.ContainsFunc(remaining, func(r remainingLoss) bool { return r.name == name })
}

// excused is an open finding with the code of a loss that no server could avoid. The model counts it wrongly.
const excused = "removed-and-restarted"

// losesData reports whether the code of a failure means lost or altered data.
func losesData(code string) bool { return check.Spec{}.Harm(check.Result{Code: code}).ToData() }

func TestPageListsTheLosses(t *testing.T) {
	var unfixed, fixed []knownbugs.Bug
	workarounds := workaroundTable(t)
	for _, b := range knownBugs(t) {
		if !b.Loses {
			continue
		}
		if slices.Contains(inherited, b.ID) && !remains(b.ID) {
			t.Errorf("membershipd has the bug %s too: add it to the table remaining", b.ID)
		}
		describedAbove := remains(b.ID) || strings.Contains(workarounds, "| `"+b.ID+"`")
		if lastFix(b) != "" {
			fixed = append(fixed, b)
		} else if !describedAbove {
			unfixed = append(unfixed, b)
		}
	}
	slices.SortStableFunc(fixed, func(a, b knownbugs.Bug) int { return semver.Compare(lastFix(b), lastFix(a)) })

	page := readPage(t, lossPage)
	want := page
	for name, table := range map[string]string{
		"remaining": remainingTable(), "open": openTable(t), "workarounds": workarounds,
		"unfixed": serverTable(unfixed), "fixed": serverTable(fixed),
	} {
		begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->"
		part := regexp.MustCompile("(?s)" + begin + ".*?" + end)
		if !part.MatchString(want) {
			t.Fatalf("DATA-LOSS.md lacks the part %s", begin)
		}
		want = part.ReplaceAllLiteralString(want, begin+"\n"+table+"\n"+end)
	}
	if *update {
		if err := os.WriteFile(lossPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != want {
		t.Error("DATA-LOSS.md is outdated: go test ./scenarios/regress -run Page -update")
	}
}

func remainingTable() string {
	table := tableHead("situation", "what goes wrong", "name")
	for _, r := range remaining {
		target := cmp.Or(knownbugs.Find(r.name).Link, openFile(r.name)) // TestManual checks that it exists
		table += tableRow(r.when, r.what, link(r.name, target))
	}
	return table
}

func openFile(name string) string { return "scenarios/regress/testdata/open/" + name + ".json" }

// openTable selects open findings by their codes, and describes them as OPEN.md does.
func openTable(t *testing.T) string {
	files, err := filepath.Glob(root + openFile("*"))
	if err != nil {
		t.Fatal(err)
	}
	page, table := readPage(t, "OPEN.md"), tableHead("finding", "what happens")
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		if remains(name) || name == excused || !losesData(codeOf(t, file)) {
			continue
		}
		row := regexp.MustCompile(`\| \[` + name + `\]\S+ \| ([^|]+) \|`).FindStringSubmatch(page)
		if row == nil {
			t.Fatalf("OPEN.md has no row for %s", name)
		}
		table += tableRow(link(name, openFile(name)), row[1])
	}
	return table
}

func workaroundTable(t *testing.T) string {
	server, err := membershipd.DescribeServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	partial := map[string]bool{}
	for _, r := range remaining {
		if r.workaround != "" {
			partial[r.workaround] = true
		}
	}
	table := tableHead("workaround", "without it", "nats-server fixes it in")
	for _, w := range server.Workarounds {
		if w.Harm != "loss" {
			continue
		}
		name := "`" + w.Name + "`"
		if partial[w.Name] {
			name += ", [in part](#open-on-membershipd)"
			delete(partial, w.Name)
		}
		table += tableRow(name, w.Bug, w.FixedIn)
	}
	for name := range partial {
		t.Errorf("the table remaining names %s, which is no workaround against a loss", name)
	}
	return table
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

// stalls fail a run with the code of a loss, because a consumer does not deliver in time. It skips nothing.
var stalls = []string{"5995", "7984", "8488", "resume-stalls", "rate-limit"}

func TestBugsThatShowAsLossesSaySo(t *testing.T) {
	known := knownBugs(t)
	codes := codesByBug(t, known)
	for _, b := range known {
		showsAsLoss := remains(b.ID) || slices.ContainsFunc(codes[b.ID], losesData)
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

func serverTable(all []knownbugs.Bug) string {
	table := tableHead("bug", "what happens", "releases")
	for _, b := range all {
		table += tableRow(link(b.ID, b.Link), b.What, strings.ReplaceAll(releasesOf(b), "v2.", "2."))
	}
	return table
}

// releasesOf gives no range for a bug without a fix, because older releases were not tried.
func releasesOf(b knownbugs.Bug) string {
	if len(b.Releases) == 0 {
		return "seen on " + strings.Join(b.Shown, ", ")
	}
	if first := b.Releases[0]; first.Until == "" {
		return "seen on " + strings.Join(slices.Compact(append([]string{first.From}, b.Shown...)), ", ")
	}
	var spans []string
	for _, s := range b.Releases {
		if s.Until == "" {
			spans = append(spans, "from "+s.From)
		} else {
			spans = append(spans, "from "+s.From+", fixed in "+s.Until)
		}
	}
	return strings.Join(spans, "; ")
}

// lastFix returns the release from which on no line has the bug, or "".
func lastFix(b knownbugs.Bug) string {
	if len(b.Releases) == 0 {
		return ""
	}
	return b.Releases[len(b.Releases)-1].Until
}

func codeOf(t *testing.T, finding string) string {
	f, err := explore.ReadFinding(finding)
	if err != nil {
		t.Fatal(err)
	}
	return f.Code
}

func readPage(t *testing.T, name string) string {
	page, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func tableHead(titles ...string) string {
	return tableRow(titles...) + strings.Repeat("|---", len(titles)) + "|\n"
}

func tableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func link(text, target string) string { return fmt.Sprintf("[%s](%s)", text, target) }
