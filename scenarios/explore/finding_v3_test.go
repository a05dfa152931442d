package explore_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
)

// stored reads a finding in the format of a commit. These files are never rewritten.
func stored(t *testing.T, commit string) explore.Finding {
	t.Helper()
	f, err := explore.ReadFinding(filepath.Join("testdata", commit, "finding.json"))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestStoredFindingsOpen(t *testing.T) {
	for commit, want := range map[string]string{
		"a09a63c": "nats-server@v2.15.3 1  converged-not-converged 2 [recreate] 5s 1 " +
			`crash/n1/1.864985s/3.057901s/{"file":"meta.sum","write":7,"within":"0s"}`,
		"441746b": "membershipd 0  converged-not-converged 9 [stream kv work-queue rescale recreate settings permissions] " +
			`5s 2 crash/n3/1.5s/2s/{"file":"meta.sum","write":2,"within":"0s"}`,
		"52a4bd8": "nats-server@v2.15.3 0 2m stream-intact-acked-missing 7 [stream kv work-queue] 8s 1 " +
			`clock-forward/n2/1s/1s/{"offset":"3s"} power-failure/n1/6s/1s/{"keep":0} ` +
			`power-failure/n2/6s/1s/{"keep":0} power-failure/n3/6s/1s/{"keep":0}`,
	} {
		f := stored(t, commit)
		got := fmt.Sprintf("%s %d %s %s %d %v %v %d", f.Build, f.Nodes, f.Sync, f.Name(), f.Seed, f.Workloads,
			f.FaultsFor, len(f.Reseeds))
		for _, x := range f.Steps {
			got += fmt.Sprintf(" %s/%v/%v/%v/%s", x.Verb, x.Target, *x.At, x.For, x.Args)
		}
		if got != want {
			t.Errorf("the finding of %s is\n%s, want\n%s", commit, got, want)
		}
	}
}
