package journal_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/journal"
)

func attempt(id string) journal.Attempt {
	return journal.Attempt{ID: id, Scenario: "node-kill", Outcome: journal.Failed, Culprit: reports.CulpritBuild,
		Why: "a \"quoted\"\nreason, 注文"}
}

// journalWith returns a folder whose journal has the given text.
func journalWith(t *testing.T, text string) string {
	t.Helper()
	folder := t.TempDir()
	if err := os.WriteFile(filepath.Join(folder, journal.File), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return folder
}

func lineOf(t *testing.T, a journal.Attempt) string {
	t.Helper()
	folder := t.TempDir()
	if err := journal.Append(folder, a); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(folder, journal.File))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestATornWriteLosesOnlyItsOwnLine(t *testing.T) {
	first, torn := lineOf(t, attempt("first")), strings.TrimSuffix(lineOf(t, attempt("torn")), "\n")
	for length := range len(torn) {
		zeros := strings.Repeat("\x00", length%2*100)
		folder := journalWith(t, first+torn[:length]+zeros)
		if err := journal.Append(folder, attempt("last")); err != nil {
			t.Fatal(err)
		}
		got, err := journal.Read(folder)
		if want := []journal.Attempt{attempt("first"), attempt("last")}; err != nil || !slices.Equal(got, want) {
			t.Fatalf("after %q: got %+v, %v", torn[:length], got, err)
		}
	}
}

func TestOtherDamageIsAnError(t *testing.T) {
	good := lineOf(t, attempt("good"))
	for want, bad := range map[string]string{
		"invalid character":              "<<<<<<< HEAD\n",
		"unibus-journal/2":               strings.Replace(good, "unibus-journal/1", "unibus-journal/2", 1),
		`unknown outcome "Fail"`:         strings.Replace(good, `"fail"`, `"Fail"`, 1),
		"unexpected text after":          strings.TrimSuffix(good, "\n") + good,
		"missing attempt ID or scenario": strings.Replace(good, "node-kill", "", 1),
	} {
		_, err := journal.Read(journalWith(t, good+bad))
		if err == nil || !strings.Contains(err.Error(), "line 2: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error in line 2 with %q", err, want)
		}
	}
}

func TestWindowsLineEndsAreRead(t *testing.T) {
	got, err := journal.Read(journalWith(t, strings.ReplaceAll(lineOf(t, attempt("a")), "\n", "\r\n")))
	if err != nil || !slices.Equal(got, []journal.Attempt{attempt("a")}) {
		t.Errorf("got %+v, %v", got, err)
	}
}
