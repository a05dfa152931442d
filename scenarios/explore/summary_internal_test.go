package explore

import (
	"reflect"
	"strings"
	"testing"
)

// shard writes the folder of a shard that has one finding with so many faults.
func shard(t *testing.T, s Summary, faults int) string {
	t.Helper()
	dir := t.TempDir()
	f := Finding{Format: FindingFormat, Failure: Failure{Claim: "converged", Code: "late"},
		Run: Run{Reseeds: []Reseed{{}}}}
	for range faults {
		f.Steps = append(f.Steps, stepOn("n1", "kill", 0, 0))
	}
	s.Shards, s.Failed = 2, map[string]int{f.Name(): 1}
	for _, err := range []error{s.Write(dir), f.Write(FindingFile(dir, f.Name()))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestMerge(t *testing.T) {
	first := shard(t, Summary{Shard: 1, Runs: 10, Elapsed: 5, Unreached: []string{"a", "b"}}, 3)
	second := shard(t, Summary{Shard: 2, Runs: 20, Elapsed: 6, Unreached: []string{"b", "c"}}, 1)
	got, found, err := Merge([]string{first, second})
	want := Summary{Shard: 1, Shards: 1, Runs: 30, Elapsed: 6, Unreached: []string{"b"},
		Failed: map[string]int{"converged-late": 2}, NotJudged: map[string]int{}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v (%v)", got, want, err)
	}
	if len(found) != 1 || len(found[0].Steps) != 1 {
		t.Errorf("got the findings %+v, want the one with one fault", found)
	}
	for reason, dirs := range map[string][]string{
		"shard 2 of 2 is missing": {first},
		"are both shard 1":        {first, first},
		"differ in their build":   {first, shard(t, Summary{Shard: 2, Digest: "other"}, 1)},
		SummaryFile:               {first, t.TempDir()},
	} {
		if _, _, err := Merge(dirs); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
}
