package synctrace

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func stepsOf(text string) (steps []step) {
	for line := range strings.SplitSeq(text, "; ") {
		words := strings.Fields(line)
		s := step{kind: words[0], path: words[len(words)-1]}
		if len(words) == 3 {
			s.from = words[1]
		}
		steps = append(steps, s)
	}
	return steps
}

func TestWhatAPowerFailureCouldLose(t *testing.T) {
	for steps, want := range map[string]string{
		"create a; write a; sync a; rename a b; sync .":    "",
		"create a; write a; remove a; sync .":              "",
		"write scratch":                                    "",
		"write a; sync a; write a; sync .":                 "the content of a is not synced",
		"create a; sync a":                                 "the directory entry of a is not synced",
		"remove d/a; sync .":                               "the directory entry of d/a is not synced",
		"rename d/a b; sync .":                             "the directory entry of d/a is not synced",
		"write a; rename a b; sync b; sync .":              "rename a b comes before the sync of a",
		"write a; link a b; sync a; sync .":                "link a b comes before the sync of a",
		"create d/a; sync d/a; rename d e; sync e; sync .": "rename d e comes before the sync of d/a",
	} {
		got := risksOf(stepsOf(steps), []string{"scr*"})
		if (want == "") != (len(got) == 0) || want != "" && got[0] != want {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}
}

func TestStepsMustComeInOrder(t *testing.T) {
	steps := stepsOf("write a; sync a; rename a b")
	if missing := missingFrom(steps, []string{"write *", "rename * b"}); len(missing) > 0 {
		t.Errorf("%q is not found", missing)
	}
	if missing := missingFrom(steps, []string{"rename a b", "sync a"}); len(missing) != 1 {
		t.Errorf("a sync before the rename counts as one after it")
	}
}

func TestRecordSeesEachKindOfStep(t *testing.T) {
	Test(t, func(t *testing.T) {
		root, outside := t.TempDir(), filepath.Join(t.TempDir(), "outside")
		a, b, d := filepath.Join(root, "a"), filepath.Join(root, "b"), filepath.Join(root, "d")
		got := Record(t, root, func() error {
			dir, err := os.Open(root)
			if err != nil {
				return err
			}
			_ = os.Remove(a) // a failed call is no step
			return errors.Join(os.WriteFile(a, []byte("1"), 0o600), os.WriteFile(a, []byte("2"), 0o600),
				os.WriteFile(outside, nil, 0o600), os.Link(a, b), os.Mkdir(d, 0o700), os.Rename(a, filepath.Join(d, "a")),
				os.Remove(b), dir.Sync(), dir.Close())
		})
		want := stepsOf("create a; write a; link a b; create d; rename a d/a; remove b; sync .")
		if !slices.Equal(slices.Compact(slices.Clone(got.steps)), want) {
			t.Errorf("want %v, but %s", want, got)
		}
	})
}

func TestACallMayBeSplitIntoTwoLines(t *testing.T) {
	p := parser{roots: []string{"/d"}, exists: map[string]bool{}, begun: map[string]string{}}
	for line := range strings.Lines(`17  fsync(3</d/a> <unfinished ...>
		18  fsync(4</d/failed> <unfinished ...>
		19  write(5</d/b>, ""..., 1) = 1
		18  <... fsync resumed>)     = -1 EIO (Input/output error)
		17  <... fsync resumed>)     = 0`) {
		p.parse(strings.TrimSpace(line))
	}
	if want := stepsOf("write b; sync a"); !slices.Equal(p.steps, want) {
		t.Errorf("got %v, want %v", p.steps, want)
	}
}
