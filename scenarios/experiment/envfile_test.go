package experiment_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
)

func TestEnvFileThatMultipliesIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	file := "env_file: [grow.env]\ncluster: {env: {B: '" + strings.Repeat("${A}", 100) + "'}}"
	for lines, want := range map[int]string{23: "grow.env: its variables", 16: "env_file: its variables"} {
		err := errors.Join(os.WriteFile("chaos.yaml", []byte(file), 0o600),
			os.WriteFile("grow.env", []byte(strings.Repeat("A=x$A$A\n", lines)), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := experiment.Read("chaos.yaml"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d lines: got %v, want %s", lines, err, want)
		}
	}
}
