package check_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func drawWorld(t *rapid.T) *world {
	return newWorld(rapid.Uint64().Draw(t, "seed"), rapid.IntRange(1, 4).Draw(t, "publishers"),
		rapid.IntRange(1, 4).Draw(t, "writers"),
		rapid.Int64Range(50, 300).Draw(t, "think")*ms, rapid.Float64Range(0, 0.3).Draw(t, "unknown"))
}

// TestMain lowers the number of drawn histories from 100: every checker judges each, and each
// corrupted copy of it. The flag -rapid.checks sets another number.
func TestMain(m *testing.M) {
	if err := flag.Set("rapid.checks", "25"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// TestGoodHistoriesPass also demands that every corruption is detected, for its own reason. A claim
// may be inconclusive if a drawn history happens to lack operations of a kind, but not often.
func TestGoodHistoriesPass(t *testing.T) {
	t.Parallel()
	drawn, inconclusive, applied := 0, map[string]int{}, map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		w := drawWorld(t)
		before := w.h
		drawn++
		for _, s := range goodSpecs() {
			r, err := s.Run(&w.h)
			if err == nil && r.Verdict == check.Inconclusive {
				inconclusive[s.Checker+" "+string(s.Params)+": "+r.Code]++
				continue
			}
			if err != nil || r.Verdict != check.Pass {
				t.Fatalf("%s %s: %v %+v", s.Checker, s.Params, err, r)
			}
			if r.Code != "" || r.Reason == "" || len(r.Figures) == 0 || r.Promise != "" {
				t.Fatalf("%s: a pass must have a reason and figures, and no code: %+v", s.Checker, r)
			}
			selfTest(t, s, w, applied)
		}
		if !reflect.DeepEqual(before, w.h) {
			t.Fatalf("judging changed the history")
		}
	})
	if t.Failed() {
		return
	}
	for claim, n := range inconclusive {
		if n > drawn/4 {
			t.Errorf("%s in %d of %d histories", claim, n, drawn)
		}
	}
	for _, c := range goodClaims() {
		for _, k := range check.Corruptions(c) {
			if applied[c.Name()+"/"+k.Name] == 0 {
				t.Errorf("the corruption %s of %s never applied", k.Name, c.Name())
			}
		}
	}
}

// selfTest runs the corruptions of one claim, and notes those that applied.
func selfTest(t *rapid.T, s check.Spec, w *world, applied map[string]int) {
	for _, x := range check.RunSelfTests(s, &w.h, 7) {
		if !x.Applied {
			continue
		}
		k, r := x.Corruption, x.Result
		applied[s.Checker+"/"+k.Name]++
		if !x.Detected {
			t.Fatalf("%s %s did not detect %s: %+v, want %s %s; %s", s.Checker, s.Params, k.Name, r, k.Verdict, k.Code,
				x.Note)
		}
		if r.Verdict == check.Fail && (r.Promise == "" || len(r.Witnesses) == 0 ||
			len(r.Witnesses) > check.MaxWitnesses || len(r.Figures) == 0) {
			t.Fatalf("%s: a failure must have a promise, witnesses and figures: %+v", k.Name, r)
		}
	}
}

// TestSelfTestsLeaveTheOriginal: corruptions change a copy.
func TestSelfTestsLeaveTheOriginal(t *testing.T) {
	t.Parallel()
	w, same := newWorld(3, 2, 2, 100*ms, 0.1), newWorld(3, 2, 2, 100*ms, 0.1)
	for _, s := range goodSpecs() {
		if len(check.RunSelfTests(s, &w.h, 1)) == 0 {
			t.Errorf("%s has no self-test", s.Checker)
		}
	}
	if !reflect.DeepEqual(w.h, same.h) {
		t.Error("a corruption changed the original history")
	}
}

// TestSelfTestsRepeat: judging a proof again gives the same result.
func TestSelfTestsRepeat(t *testing.T) {
	t.Parallel()
	w := newWorld(3, 2, 2, 100*ms, 0.1)
	run := func() (out []string, results []check.Result) {
		for _, s := range goodSpecs() {
			for _, x := range check.RunSelfTests(s, &w.h, 9) {
				out = append(out, fmt.Sprint(x.Corruption.Name, x.Applied, x.Detected, x.Note))
				results = append(results, x.Result)
			}
		}
		return out, results
	}
	first, firstResults := run()
	second, secondResults := run()
	if !slices.Equal(first, second) || !reflect.DeepEqual(firstResults, secondResults) {
		t.Error("the same seed gave different corruptions or results")
	}
}

// TestEmptyHistoryIsInconclusive for every checker and any parameters: no evidence, no verdict.
func TestEmptyHistoryIsInconclusive(t *testing.T) {
	t.Parallel()
	for _, name := range check.Names() {
		for _, params := range []string{"", "{}"} {
			r, err := check.Spec{Checker: name, Params: []byte(params)}.Run(&history.History{})
			if err != nil || r.Verdict != check.Inconclusive || r.Code == "" || r.Reason == "" {
				t.Errorf("%s on nothing: %v %+v", name, err, r)
			}
		}
	}
	for _, s := range goodSpecs() {
		if r, err := s.Run(&history.History{}); err != nil || r.Verdict != check.Inconclusive {
			t.Errorf("%s on nothing: %v %+v", s.Checker, err, r)
		}
	}
}

// TestSameAfterFile: the verdict does not depend on whether the history went through a file.
func TestSameAfterFile(t *testing.T) {
	t.Parallel()
	w := newWorld(11, 3, 3, 100*ms, 0.1)
	h := throughFile(t, &w.h)
	for _, s := range goodSpecs() {
		a, err1 := s.Run(&w.h)
		b, err2 := s.Run(h)
		if err1 != nil || err2 != nil || !reflect.DeepEqual(a, b) {
			t.Errorf("%s: %+v (%v), after the file %+v (%v)", s.Checker, a, err1, b, err2)
		}
	}
}

func throughFile(t *testing.T, h *history.History) *history.History {
	t.Helper()
	var file bytes.Buffer
	r, err := history.NewRecorder(&file)
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range h.Items {
		r.Item(x)
	}
	for _, x := range h.Drains {
		r.Drain(x)
	}
	for _, x := range h.Deliveries {
		r.Delivery(x)
	}
	for _, x := range h.Health {
		r.Health(x)
	}
	for _, x := range h.Replicas {
		r.Replica(x)
	}
	for _, x := range h.Conns {
		r.Conn(x)
	}
	for _, x := range h.Events {
		r.Event(x)
	}
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	got, err := history.Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	got.Ops = h.Ops // the recorder stamps operations itself
	for i := range got.Health {
		if got.Health[i].At == 0 || i < len(h.Health) && h.Health[i].At == 0 {
			got.Health[i].At = h.Health[i].At // it also stamps what stands at zero
		}
	}
	for i := range got.Events {
		got.Events[i].At = h.Events[i].At
	}
	return got
}
