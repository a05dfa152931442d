package regress_test

// This file generates the tables of docs/known-bugs.md, except for the two about workarounds, which the tests of
// sut/membershipd/internal/workaround generate. The page has a row for each bug that the daemon still has, and for each
// nats-server bug whose link leads to the page. For all other bugs and findings, it links to the data files.

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/knownbugs"
)

// Paths from the repository root.
const (
	bugsPage    = "docs/known-bugs.md"
	testdataDir = "scenarios/regress/testdata"
)

// falsePositive is an open finding whose code means data loss, although no server could have avoided that loss.
// It is not a bug of the daemon, so the page leaves it out.
const falsePositive = "removed-and-restarted"

func TestKnownBugsPage(t *testing.T) {
	content, err := os.ReadFile(root + bugsPage)
	if err != nil {
		t.Fatal(err)
	}
	want := string(content)
	for name, table := range generateTables(t) {
		begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->"
		part := regexp.MustCompile("(?s)" + begin + ".*?" + end)
		if !part.MatchString(want) {
			t.Fatalf("%s lacks the part %s", bugsPage, begin)
		}
		want = part.ReplaceAllLiteralString(want, begin+"\n"+table+"\n"+end)
	}
	if *update {
		if err := os.WriteFile(root+bugsPage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(content) != want {
		t.Errorf("%s is outdated; run go test ./scenarios/regress -run KnownBugsPage -update", bugsPage)
	}
	checkLinksToPage(t, want)
}

// checkLinksToPage checks the links that 'chaos check' and reports print. A link into the manual must lead to the
// bug's own row.
func checkLinksToPage(t *testing.T, page string) {
	for _, b := range knownBugs(t) {
		intoManual := !strings.HasPrefix(b.Link, "https://") && path.Ext(b.Link) != ".json"
		if intoManual && (!linksToOwnRow(b) || strings.Count(page, anchor(b.ID)) != 1) {
			t.Errorf("%s links to %s, want %s#%[1]s with one such row on the page", b.ID, b.Link, bugsPage)
		}
	}
}

// generateTables returns the generated parts of the page by name.
func generateTables(t *testing.T) map[string]string {
	findings := readFindings(t)
	var shared, unreported []knownbugs.Bug
	for _, b := range knownBugs(t) {
		switch {
		case findings.remains(b.ID): // has a row in remainingTable
		case findings.Notes[b.ID].Shared:
			shared = append(shared, b)
		case linksToOwnRow(b):
			unreported = append(unreported, b)
		}
	}
	var openLosses, openOthers []openFinding
	for _, f := range findings.Open {
		switch {
		case findings.remains(f.Name), f.Name == falsePositive:
		case losesData(codeOf(t, root+findingPath("open", f.Name))):
			openLosses = append(openLosses, f)
		default:
			openOthers = append(openOthers, f)
		}
	}
	return map[string]string{
		"remaining":   findings.remainingTable(),
		"open-losses": openLossesTable(openLosses),
		"shared":      findings.sharedTable(shared),
		"open":        openTable(openOthers),
		"reproduced":  findings.reproducedCounts(t),
		"unreported":  findings.unreportedTable(unreported),
	}
}

func openLossesTable(losses []openFinding) string {
	if len(losses) == 0 {
		return "No [finding](#open-findings) with data loss in `membershipd` is open.\n"
	}
	return "These [findings](#open-findings) have lost data in `membershipd`, and are not confirmed as fixed.\n\n" +
		openTable(losses)
}

func (f findingsFile) remainingTable() string {
	if len(f.Remaining) == 0 {
		return "`membershipd` prevents each known nats-server bug that loses data, or refuses the call that would " +
			"cause it,\nwith the exceptions in this section.\n"
	}
	table := "`membershipd` inherits the following bugs from nats-server, and does not prevent every case of them. " +
		"Each\nbug affects you only in the situation that its row describes.\n\n"
	table += tableHead("Bug", "When it happens", "What goes wrong", "Partial workaround")
	for _, r := range f.Remaining {
		name := link(r.Name, findingPath("open", r.Name)) // TestManual checks that the file exists
		if b := knownbugs.Find(r.Name); b.ID != "" {
			name = bugName(b)
		}
		workaround := "none"
		if r.Workaround != "" {
			workaround = "`" + r.Workaround + "`"
		}
		table += tableRow(name, r.When, r.What, workaround)
	}
	return table
}

func openTable(open []openFinding) string {
	table := tableHead("Finding", "What happens")
	for _, f := range open {
		table += tableRow(link(f.Name, findingPath("open", f.Name)), f.What)
	}
	return table
}

// reproducedCounts says how many failures the track record reproduces, and on which kind of server each one is absent.
func (f findingsFile) reproducedCounts(t *testing.T) string {
	var published []regress.PublishedBug
	err := regress.WithAll(func(all []regress.PublishedBug) error {
		published = all
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var onRelease, onDaemon, onControl, documented int
	for _, p := range published {
		switch {
		case len(p.Fixed) == 0:
			onControl++
		case semver.IsValid(p.Fixed[0]):
			onRelease++
		default:
			onDaemon++
		}
		if f.Notes[p.ID].Documented {
			documented++
		}
	}
	return fmt.Sprintf("`chaos` reproduces %d failures of nats-server, %d of which are documented behaviour.\n"+
		"The passing run uses another nats-server release for %d failures, membershipd for %d, "+
		"and a control for %d.\n",
		len(published), documented, onRelease, onDaemon, onControl)
}

func (f findingsFile) sharedTable(bugs []knownbugs.Bug) string {
	table := tableHead("Bug", "What happens")
	for _, b := range bugs {
		table += tableRow(bugName(b), f.description(b))
	}
	return table
}

// unreportedTable describes the nats-server bugs that have neither an upstream report nor a finding to link to.
func (f findingsFile) unreportedTable(bugs []knownbugs.Bug) string {
	table := tableHead("Bug", "What happens", "Impact")
	for _, b := range bugs {
		table += tableRow(bugName(b), f.description(b), f.impact(b))
	}
	return table
}

// description returns the bug's text as a sentence, followed by its note.
func (f findingsFile) description(b knownbugs.Bug) string {
	text := strings.ReplaceAll(b.What, "$", `\$`) // GitHub renders text between dollar signs as a formula
	firstWord, _, _ := strings.Cut(text, " ")
	if isIdentifier := strings.ContainsAny(firstWord, "_."); !isIdentifier {
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	return strings.TrimSpace(text + ". " + f.Notes[b.ID].Text)
}

func (f findingsFile) impact(b knownbugs.Bug) string {
	var words []string
	if b.Severity != "" {
		words = append(words, b.Severity)
	}
	if b.Loses {
		words = append(words, "data loss")
	}
	if f.Notes[b.ID].Documented {
		words = append(words, "documented")
	}
	return strings.Join(words, ", ")
}

// bugName returns the first cell of a bug's row: a link to its report or file, or else the anchor of the row.
func bugName(b knownbugs.Bug) string {
	if linksToOwnRow(b) {
		return anchor(b.ID) + b.ID
	}
	return link(b.ID, b.Link)
}

func linksToOwnRow(b knownbugs.Bug) bool { return b.Link == bugsPage+"#"+b.ID }

func anchor(id string) string { return `<a id="` + id + `"></a>` }

// findingPath returns the path of a finding file from the repository root.
func findingPath(dir, name string) string { return path.Join(testdataDir, dir, name+".json") }

// link returns a Markdown link on the page. The target is a URL or a path from the repository root.
func link(text, target string) string {
	if !strings.HasPrefix(target, "https://") {
		target = "../" + target
	}
	return fmt.Sprintf("[%s](%s)", text, target)
}

func tableHead(titles ...string) string {
	return tableRow(titles...) + strings.Repeat("|---", len(titles)) + "|\n"
}

func tableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
