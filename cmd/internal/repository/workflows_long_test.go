//go:build long

package repository_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

const actionlint = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12"

func TestWorkflowsPassActionlint(t *testing.T) {
	if testing.Short() {
		t.Skip("builds actionlint")
	}
	t.Parallel()
	files, _ := workflows(t)
	for i, text := range manualWorkflows(t) {
		file := filepath.Join(t.TempDir(), fmt.Sprintf("manual-%d.yml", i+1))
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"run", "-trimpath", actionlint}, files...)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}
