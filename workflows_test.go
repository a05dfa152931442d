package unibus_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

type workflow struct {
	Permissions map[string]string
	Jobs        map[string]struct {
		Uses        string
		Permissions map[string]string
		Steps       []struct {
			Uses, Run string
			With      map[string]string
		}
	}
}

func workflows(t *testing.T) (files []string, all map[string]workflow) {
	files, _ = filepath.Glob(".github/workflows/*.yml")
	if len(files) == 0 {
		t.Fatal("there is no workflow")
	}
	all = map[string]workflow{}
	for _, file := range files {
		var w workflow
		text, err := os.ReadFile(file)
		if err == nil {
			err = yaml.Unmarshal(text, &w)
		}
		if err != nil || w.Permissions == nil {
			t.Fatalf("%s must state its permissions: %v", file, err)
		}
		all["./"+filepath.ToSlash(file)] = w
	}
	return files, all
}

// GitHub rejects a workflow before any job starts if one that it calls asks for more, even in a block that
// a job overrides.
func TestWorkflowsGrantWhatTheyCall(t *testing.T) {
	levels := []string{"read", "write"}
	_, all := workflows(t)
	for file, w := range all {
		for name, job := range w.Jobs {
			granted := job.Permissions
			if granted == nil {
				granted = w.Permissions
			}
			asked := []map[string]string{all[job.Uses].Permissions}
			for _, called := range all[job.Uses].Jobs {
				asked = append(asked, called.Permissions)
			}
			for _, block := range asked {
				for scope, level := range block {
					if slices.Index(levels, level) > slices.Index(levels, granted[scope]) {
						t.Errorf("%s: job %s does not grant %s: %s to %s", file, name, scope, level, job.Uses)
					}
				}
			}
		}
	}
}

func TestWorkflowsCanRunFailedJobsAgain(t *testing.T) {
	_, all := workflows(t)
	for file, w := range all {
		for name, job := range w.Jobs {
			for _, step := range job.Steps {
				if strings.Contains(step.Run, "run_attempt") {
					t.Errorf("%s: a second attempt of job %s would not fit the other jobs", file, name)
				}
				if strings.HasPrefix(step.Uses, "actions/upload-artifact@") && step.With["overwrite"] != "true" {
					t.Errorf("%s: a second attempt of job %s would not replace its artifact", file, name)
				}
			}
		}
	}
}
