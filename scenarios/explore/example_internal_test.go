package explore

import (
	"slices"
	"testing"
)

func TestOtherOptionsGiveAnotherExample(t *testing.T) {
	dir := t.TempDir()
	e := &explorer{examples: map[causeKey]examples{}}
	save := func(f Finding) error {
		file, err := f.Save(dir)
		e.summary.Saved(f, file)
		return err
	}
	e.opts = Options{Found: save, Example: save}
	for seed, options := range []string{"R3, max_age", "R3; after purge", "R3, first_seq", "R3, first_seq, max_age"} {
		f := Failure{"model-allows", "acked-missing", options}
		r := Result{Run: Run{Start: Start{Seed: uint64(seed)}, Reseeds: []Reseed{{}}}, Failed: []Failure{f},
			streamOptions: map[string]string{"S1": options}, symptoms: map[Failure]symptom{f: {stream: "S1", cause: "lost"}}}
		if err := e.reportFindings(r, e.summary.Count(r)); err != nil {
			t.Fatal(err)
		}
	}
	var kept []string
	for _, file := range e.summary.files(dir) {
		kept = append(kept, must(ReadFinding(file))(t).Detail)
	}
	if !slices.Equal(kept, []string{"R3, max_age", "R3, first_seq"}) || e.summary.Findings() != 1 {
		t.Errorf("%d findings, with the examples %q", e.summary.Findings(), kept)
	}
}

func TestSavedAgainReplacesTheFile(t *testing.T) {
	f := Finding{Failure: Failure{Claim: "model-allows", Code: "acked-missing"}, Cause: "lost"}
	s := Summary{Causes: []Cause{{Name: f.Name(), Text: f.Cause}}}
	s.Saved(f, "first.json")
	s.Saved(f, "second.json")
	if c := s.Causes[0]; c.File != "second.json" || c.Examples != "" {
		t.Errorf("the cause is %+v", c)
	}
}
