package checkup

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
)

func fullReport() *Report {
	return &Report{
		Cluster: "shop", Servers: []Server{{"n1", "2.15.3"}}, Streams: 9,
		Findings: []Finding{{
			ID: "no-leader", Severity: Critical, Problem: "Stuck", Fix: "run `mend A`", Proof: "chaos run a.yaml",
			Evidence: []string{"A`", "B\x1b[2J\nC", "3", "4", "5", "6", "7", "8", "9"},
			Assets:   []Asset{{Domain: "hub", Account: "APP", Stream: "A", Consumer: "c"}},
		}},
		Skipped:  []Skipped{{[]string{"clocks"}, "more"}},
		Coverage: Coverage{Count{1, 1}, Count{2, 2}, Count{9, 10}, Count{}},
		Missing:  []string{"Z: no answer"},
	}
}

func TestText(t *testing.T) {
	const want = `Checked 1 server, 2 accounts, 9 of 10 streams and 0 consumers.
Cluster shop: n1 with nats-server 2.15.3

CRITICAL: Stuck [no-leader]
  - A` + "`" + `
  - B [2J C
  - 3
  - 4
  - 5
  - 6
  - 7
  - and 2 more; --all lists them
  fix: run mend A
  proof: chaos run a.yaml

INCOMPLETE: the following could not be checked
  - Z: no answer

Found: 1 critical. The check is incomplete.
Not checked: clocks. This needs more.
`
	var brief, all strings.Builder
	noError(t, fullReport().Write(&brief, false))
	noError(t, fullReport().WriteAll(&all, false))
	if brief.String() != want || all.String() != strings.Replace(want, "and 2 more; --all lists them", "8\n  - 9", 1) {
		t.Errorf("prints\n%s\nand\n%s\nwant\n%s", &brief, &all, want)
	}
}

func TestOnlyACompleteReportFindsNothing(t *testing.T) {
	complete, incomplete := (&Report{}).Conclusion(), (&Report{Missing: []string{"Z"}}).Conclusion()
	if complete != "Nothing found." || strings.Contains(incomplete, "Nothing") {
		t.Errorf("concludes %q and %q", complete, incomplete)
	}
}

// Scripts read these fields. Add others, but never change these.
func TestJSONIsStable(t *testing.T) {
	const want = `{"cluster":"shop","servers":[{"name":"n1","version":"2.15.3"}],"streams":9,"findings":[{` +
		`"id":"no-leader","severity":"critical","problem":"Stuck",` +
		`"evidence":["A'","B\u001b[2J\nC","3","4","5","6","7","8","9"],"fix":"run 'mend A'",` +
		`"assets":[{"domain":"hub","account":"APP","stream":"A","consumer":"c"}],"proof":"chaos run a.yaml"}],` +
		`"skipped":[{"checks":["clocks"],"needs":"more"}],"coverage":{"servers":{"examined":1,"expected":1},` +
		`"accounts":{"examined":2,"expected":2},"streams":{"examined":9,"expected":10},` +
		`"consumers":{"examined":0,"expected":0}},"missing":["Z: no answer"]}`
	got, err := json.Marshal(fullReport())
	if err != nil || string(got) != strings.ReplaceAll(want, "'", "`") {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}
}

func TestShellReadsQuotedNames(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("bash is not installed")
	}
	for _, name := range []string{"ORDERS", "$G", "it's", "a;echo", "$(echo)", "`echo`", "a\x1b7\n", "größe", "a  b"} {
		printed := strings.ReplaceAll(wrap("`printf %s "+quoted(name)+"`", ""), "`", "")
		if got, err := exec.Command("bash", "-c", printed).Output(); err != nil || string(got) != name {
			t.Errorf("%s prints %q, %v; want %q", printed, got, err, name)
		}
	}
}
