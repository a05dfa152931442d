package main

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/checkup"
)

// TestCheck asks servers that repeat what a cluster of 2.10.22 with one unreplicated stream said.
func TestCheck(t *testing.T) {
	b, err := os.ReadFile("../../scenarios/checkup/testdata/defaults-2.10.22.json")
	if err != nil {
		t.Fatal(err)
	}
	var servers map[string]map[string]json.RawMessage
	if err := json.Unmarshal(b, &servers); err != nil {
		t.Fatal(err)
	}
	var monitors []string
	for _, answers := range servers {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = w.Write(answers[strings.TrimPrefix(r.URL.Path, "/")]) // the client would notice
		}))
		t.Cleanup(s.Close)
		monitors = append(monitors, s.URL)
	}
	all := "--monitor=" + strings.Join(monitors, ",")
	said := inProcess(t, "check", all, "--json")
	var report checkup.Report
	if err := json.Unmarshal([]byte(said.out), &report); err != nil {
		t.Fatalf("%v: %s", err, said.out)
	}
	var ids []string
	for _, f := range report.Findings {
		ids = append(ids, f.ID)
	}
	if want := []string{"known-bugs", "one-replica", "one-replica", "sync-interval"}; !slices.Equal(ids, want) {
		t.Errorf("check finds %q, want %q", ids, want)
	}
	for _, c := range []struct {
		args string
		code int
	}{
		{all, exitFail},
		{all + " --fail-on critical --ignore known-bugs", exitOK},
		{all + " --ignore known-bugs,one-replica,sync-interval", exitOK},
		{all + " --format nagios", 2},
		{all + " --format nagios --ignore known-bugs", 1},
		{all + " --format prometheus", exitOK},
		{all + " --format html", exitFail},
		{all + " --format xml", exitUsage},
		{all + " --format html --json", exitUsage},
		{all + " --format prometheus --namespace a-b", exitUsage},
		{all + " --format prometheus --outfile .", exitUsage},
		{all + " --archive audit.zip", exitUsage},
		{"--archive check.go", exitUsage},
		{all + " --fail-on severe", exitUsage},
		{all + " --ignore everything", exitUsage},
		{"--monitor http://127.0.0.1:1", exitUsage},
		{"nats://127.0.0.1:1", exitUsage},
	} {
		if said := inProcess(t, append([]string{"check"}, strings.Fields(c.args)...)...); said.code != c.code {
			t.Errorf("check %s ends with %d, want %d: %s%s", c.args, said.code, c.code, said.out, said.err)
		}
	}
}

func TestIncompleteCheckIsNoPass(t *testing.T) {
	r := &checkup.Report{Missing: []string{"ORDERS"}, Findings: []checkup.Finding{{Severity: checkup.Warning}}}
	for failOn, want := range map[checkup.Severity]int{checkup.Critical: exitInconclusive, checkup.Warning: exitFail} {
		if got := exitCode((&checkOutput{format: "text", failOn: failOn}).exitError(r)); got != want {
			t.Errorf("--fail-on %s ends with %d, want %d", failOn, got, want)
		}
	}
}

func TestFailedCheckReplacesTheLastReport(t *testing.T) {
	stopped := httptest.NewServer(nil)
	stopped.Close()
	file := filepath.Join(t.TempDir(), "report")
	for _, format := range checkFormats {
		if err := os.WriteFile(file, []byte("Nothing found."), 0o600); err != nil {
			t.Fatal(err)
		}
		said := inProcess(t, "check", "nats://sys:hunter2@"+stopped.Listener.Addr().String(),
			"--format", format, "--outfile", file)
		b, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(b), "check-failed") || strings.Contains(string(b), "hunter2") {
			t.Errorf("%s: the file has %s, %v", format, b, err)
		}
		if (said.code == exitOK) != (format == "prometheus") {
			t.Errorf("%s ends with %d", format, said.code)
		}
	}
}

// A test of scenarios/checkup keeps proofs.sh equal to what check prints.
func TestRunAcceptsTheProofsOfCheck(t *testing.T) {
	b, err := os.ReadFile("../../scenarios/checkup/testdata/proofs.sh")
	if err != nil {
		t.Fatal(err)
	}
	for proof := range strings.Lines(string(b)) {
		t.Chdir(t.TempDir())
		args, err := exec.Command("sh", "-c", `chaos() { echo "$@" --dry-run; }; `+proof).Output()
		if said := inProcess(t, strings.Fields(string(args))...); err != nil || said.code != exitOK {
			t.Errorf("%s%v: %s%s", proof, err, said.out, said.err)
		}
	}
}

func TestWrongFlagIsUnknownToNagios(t *testing.T) {
	for _, args := range []string{"--format nagios --fail-on severe", "--timeout soon --format=nagios",
		"--nothing --format nagios", "--format nagios a b", "--format nagios --ignore everything", "--format nagios"} {
		archive := "check.go" // alone it is CRITICAL
		if args == "--format nagios" {
			archive = "missing.zip"
		}
		if code := run(t.Context(), strings.Fields("check --archive "+archive+" "+args)); code != 3 {
			t.Errorf("%s ends with %d", args, code)
		}
	}
}

func TestFailedCheckKeepsItsSeries(t *testing.T) {
	o := checkOutput{format: "prometheus", namespace: "chaos", file: filepath.Join(t.TempDir(), "nats.prom")}
	if err := o.write(nil, &checkup.Report{Cluster: "east"}); err != nil {
		t.Fatal(err)
	}
	inProcess(t, "check", "--archive=check.go", "--format=prometheus", "--outfile", o.file)
	written, _ := os.ReadFile(o.file)
	printed := inProcess(t, "check", "--archive=check.go", "--format=prometheus", "--name=east").out
	for _, got := range []string{string(written), printed} {
		if !strings.Contains(got, `{item="east",status="CRITICAL"}`) {
			t.Error(got)
		}
	}
}

func TestOutfileStaysASymlink(t *testing.T) {
	for target, wantFile := range map[string]string{
		"report": "a/b/report", "../report": "a/report", "next": "a/b/last", "out": "", "absent/report": "",
	} {
		t.Chdir(t.TempDir())
		if err := errors.Join(os.MkdirAll("a/b", 0o700), os.Symlink("a/b", "dir"), os.Symlink("last", "dir/next"),
			os.Symlink(target, "dir/out")); err != nil {
			t.Fatal(err)
		}
		o := checkOutput{format: "json", file: "dir/out"}
		for _, cluster := range []string{"east", "west"} { // the link dangles only the first time
			err := o.write(nil, &checkup.Report{Cluster: cluster})
			if written, _ := os.ReadFile(wantFile); (err == nil) != (wantFile != "") ||
				err == nil && !strings.Contains(string(written), cluster) {
				t.Errorf("link to %s: %q has %q: %v", target, wantFile, written, err)
			}
			if got, err := os.Readlink(o.file); got != target {
				t.Errorf("the link to %s was replaced: %v", target, err)
			}
		}
	}
}
