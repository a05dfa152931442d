package docker

import (
	"testing"

	"github.com/unibus/unibus/sut/cluster"
)

func TestAnyFileCanNameACluster(t *testing.T) {
	for name, want := range map[string]string{"node-kill": "node-kill", "lost order": "lost_20order",
		"a(1)": "a_281_29", "ü": "_c3bc"} {
		if got := engineName(cluster.Spec{RunID: "r", Name: name}); got != "unibus-r-"+want {
			t.Errorf("%q becomes %q", name, got)
		}
	}
}
