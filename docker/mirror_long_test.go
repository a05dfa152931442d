//go:build long

package docker_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
)

// testcontainers reads its settings once, so the cluster runs in a child.
func TestOwnImagesIgnoreAMirror(t *testing.T) {
	const variable = "TESTCONTAINERS_HUB_IMAGE_NAME_PREFIX"
	d, sub := backend(t)
	if os.Getenv(variable) == "" {
		empty := httptest.NewServer(http.NotFoundHandler())
		defer empty.Close()
		runAgain(t, "^"+t.Name()+"$", variable+"="+empty.Listener.Addr().String()+"/hub")
		return
	}
	n := newCluster(t, d, sub, "test-mirror").Nodes()[0]
	if err := n.(cluster.Replaceable).Replace(t.Context(), sub); err != nil {
		t.Error(err)
	}
	if out, exit, err := n.(cluster.Commanded).Command(t.Context(), "--version"); err != nil || exit != 0 {
		t.Errorf("a command ends with %d, %v: %s", exit, err, out)
	}
}
