package regress_test

// This file generates the tables of docs/known-bugs.md, except for the two about workarounds, which the tests of
// sut/membershipd/internal/workaround generate. Each bug in bugs.yaml gets exactly one row.

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/knownbugs"
)

// Paths from the repository root.
const (
	bugsPage    = "docs/known-bugs.md"
	testdataDir = "scenarios/regress/testdata"
)

// falsePositive is an open finding whose code means data loss, although no server could have avoided that loss.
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
	checkFindingsAreLinked(t, want)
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

// checkFindingsAreLinked checks that the page links to each finding in nats-server. Files of membershipd's fixed bugs
// are only regression tests. A bug with both a script and an unshrunk finding needs only the link to its script.
func checkFindingsAreLinked(t *testing.T, page string) {
	for _, file := range slices.Concat(findingFiles(t, ""), findingFiles(t, "generated"), findingFiles(t, "scripts")) {
		f, err := explore.ReadFinding(file)
		if err != nil {
			t.Fatal(err)
		}
		linked := strings.Contains(page, file) || strings.Contains(page, "testdata/scripts/"+path.Base(file))
		if f.Build != "membershipd" && !linked {
			t.Errorf("%s does not link to %s; add the finding to bugs.yaml or findings.yaml", bugsPage, file)
		}
	}
}

// generateTables returns the generated parts of the page by name.
func generateTables(t *testing.T) map[string]string {
	findings := readFindings(t)
	var shared, explored, upstream []knownbugs.Bug
	for _, b := range knownBugs(t) {
		switch {
		case findings.remains(b.ID) || len(b.Shown) > 0: // has a row in remainingTable or reproducedTable
		case findings.Notes[b.ID].Shared:
			shared = append(shared, b)
		case b.Severity == "" || hasScript(b.ID):
			explored = append(explored, b)
		default:
			upstream = append(upstream, b)
		}
	}
	var openLosses, openOthers []openFinding
	for _, f := range findings.Open {
		switch {
		case findings.remains(f.Name):
		case f.Name != falsePositive && losesData(codeOf(t, root+findingPath("open", f.Name))):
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
		"reproduced":  findings.reproducedTable(t),
		"explored":    findings.exploredTable(explored),
		"untraced":    findings.untracedTable(),
		"older":       findings.olderTable(),
		"upstream":    findings.upstreamTable(upstream),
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
	table := tableHead("Finding", "What happens", "Cause", "What is known")
	for _, f := range open {
		table += tableRow(link(f.Name, findingPath("open", f.Name)), f.What, f.Cause, f.Why)
	}
	return table
}

// reproducedTable describes the track record: the counts, and a row for each bug with the runs that fail and pass.
func (f findingsFile) reproducedTable(t *testing.T) string {
	var published []regress.PublishedBug
	err := regress.WithAll(func(all []regress.PublishedBug) error {
		published = all
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	var onRelease, onDaemon, onControl, documented int
	table := tableHead("Bug", "What happens", "Impact", "Fails on", "Passes on", "Affected releases")
	for _, p := range published {
		passes := versions(p.Fixed)
		switch {
		case len(p.Fixed) == 0:
			onControl++
			passes = "control: " + p.ControlNote
		case semver.IsValid(p.Fixed[0]):
			onRelease++
		default:
			onDaemon++
		}
		if f.Notes[p.ID].Documented {
			documented++
		}
		b := knownbugs.Find(p.ID)
		table += tableRow(bugName(b), f.description(b), f.impact(b), versions(p.Affected), passes, releasesOf(b))
	}
	return fmt.Sprintf("`chaos` reproduces %d failures of nats-server, %d of which are documented behaviour.\n"+
		"The passing run uses another nats-server release for %d failures, membershipd for %d, "+
		"and a control for %d.\n\n",
		len(published), documented, onRelease, onDaemon, onControl) + table
}

func (f findingsFile) sharedTable(bugs []knownbugs.Bug) string {
	table := tableHead("Bug", "What happens", "Evidence")
	for _, b := range bugs {
		table += tableRow(bugName(b), f.description(b), f.evidence(b))
	}
	return table
}

func (f findingsFile) exploredTable(bugs []knownbugs.Bug) string {
	table := tableHead("Bug", "What happens", "Impact", "Releases", "Evidence")
	for _, b := range bugs {
		table += tableRow(bugName(b), f.description(b), f.impact(b), releasesOf(b), f.evidence(b))
	}
	return table
}

// evidence says how a bug that exploration found can be reproduced, and how well its cause is known.
func (f findingsFile) evidence(b knownbugs.Bug) string {
	evidence := "no file"
	switch {
	case hasScript(b.ID):
		evidence = link("script", findingPath("scripts", b.ID))
	case path.Ext(b.Link) == ".json":
		evidence = "simulation"
	}
	if cause := f.Notes[b.ID].Cause; cause != "" {
		evidence += ", cause " + cause
	}
	return evidence
}

func (f findingsFile) untracedTable() string {
	table := tableHead("Finding", "Harm", "What happens")
	for _, u := range f.Untraced {
		table += tableRow(link(u.Name, findingPath("untraced", u.Name)), u.Harm, u.What)
	}
	return table
}

func (f findingsFile) olderTable() string {
	table := tableHead("Finding or flags", "Seen on", "What happens")
	for _, o := range f.Older {
		source := "`" + o.Flags + "`"
		if o.Name != "" {
			source = link(o.Name, findingPath("", o.Name))
		}
		table += tableRow(source, o.Release, o.What)
	}
	return table
}

// upstreamTable lists the bugs that were not reproduced, with the most recently fixed first.
func (f findingsFile) upstreamTable(bugs []knownbugs.Bug) string {
	lastFix := func(b knownbugs.Bug) string { return b.Releases[len(b.Releases)-1].Until }
	slices.SortStableFunc(bugs, func(a, b knownbugs.Bug) int { return semver.Compare(lastFix(b), lastFix(a)) })
	table := tableHead("Bug", "What happens", "Impact", "Affected releases")
	for _, b := range bugs {
		table += tableRow(bugName(b), f.description(b), f.impact(b), releasesOf(b))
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

// releasesOf describes the affected releases. A bug without a fix gets no range, because older releases were not tried.
func releasesOf(b knownbugs.Bug) string {
	if len(b.Releases) == 0 {
		return "seen on " + versions(b.Shown)
	}
	if first := b.Releases[0]; first.Until == "" {
		return "seen on " + versions(slices.Compact(append([]string{first.From}, b.Shown...)))
	}
	var spans []string
	for _, s := range b.Releases {
		span := "from " + s.From
		if s.Until != "" && b.FixedIn(s.From) == s.Until {
			span += ", fixed in " + s.Until
		} else if s.Until != "" {
			span += ", not in " + s.Until // that release predates the bug in its line, so it is not a fix
		}
		spans = append(spans, span)
	}
	return withoutV(strings.Join(spans, "; "))
}

func versions(releases []string) string { return withoutV(strings.Join(releases, ", ")) }

func withoutV(text string) string { return strings.ReplaceAll(text, "v2.", "2.") }

// bugName returns the first cell of a bug's row: a link to its report or file, or else the anchor of the row.
func bugName(b knownbugs.Bug) string {
	if linksToOwnRow(b) {
		return anchor(b.ID) + b.ID
	}
	return link(b.ID, b.Link)
}

func linksToOwnRow(b knownbugs.Bug) bool { return b.Link == bugsPage+"#"+b.ID }

func anchor(id string) string { return `<a id="` + id + `"></a>` }

func hasScript(id string) bool {
	_, err := os.Stat(root + findingPath("scripts", id))
	return err == nil
}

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
