//go:build long

package repository_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The manifests must decode strictly into the Kubernetes API types. An API server validates more than that.
func TestManifestsFitTheKubernetesAPI(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the Kubernetes API types")
	}
	t.Parallel()
	validator := filepath.Join(t.TempDir(), "validator")
	// An empty GOFLAGS drops the -modfile that selects a pinned nats-server for the main module.
	output(t, "testdata/kubernetes", []string{"GOFLAGS=", "CGO_ENABLED=0"},
		"go", "build", "-trimpath", "-buildvcs=false", "-o", validator, ".")
	validate := func(manifest string) ([]byte, error) {
		file := filepath.Join(t.TempDir(), "manifest.yaml")
		if err := os.WriteFile(file, []byte(manifest), 0o600); err != nil {
			t.Fatal(err)
		}
		return exec.CommandContext(t.Context(), validator, file).CombinedOutput()
	}
	for _, name := range glob(t, checkout, "scenarios/explore/kubernetes/*.yaml") {
		text, err := fs.ReadFile(checkout, name)
		if err != nil {
			t.Fatal(err)
		}
		manifest := string(text)
		if strings.Contains(manifest, "\n---") {
			t.Errorf("%s has several objects, and the validator reads only the first", name)
		}
		if out, err := validate(manifest); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
		out, err := validate(strings.Replace(manifest, "\nspec:\n", "\nspec:\n  misspelt: 1\n", 1))
		if err == nil || !strings.Contains(string(out), `unknown field "spec.misspelt"`) {
			t.Errorf("%s: the validator does not report an unknown field: %v\n%s", name, err, out)
		}
	}
}
