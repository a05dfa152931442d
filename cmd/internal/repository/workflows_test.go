package repository_test

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/reports/outdir"
)

// A condition can skip a job or a step, or let a workflow go on after a failure.
type condition struct {
	If              string
	ContinueOnError string `yaml:"continue-on-error"`
}

type workflowStep struct {
	condition `yaml:",inline"`

	Uses, Run string
	With, Env map[string]string
}

func (s workflowStep) isUpload() bool { return strings.HasPrefix(s.Uses, "actions/upload-artifact@") }

type workflow struct {
	On          map[string]yaml.Node
	Permissions map[string]string
	Jobs        map[string]struct {
		condition `yaml:",inline"`

		Uses        string
		Needs       yaml.Node // a job, or a list
		Permissions map[string]string
		Steps       []workflowStep
	}
}

// ciPage is the page of the manual that has workflows for users to copy.
const ciPage = "docs/ci.md"

// manualWorkflows returns the workflows in ciPage, which are the YAML blocks that begin with a name.
func manualWorkflows(t *testing.T) (texts []string) {
	t.Helper()
	page, err := fs.ReadFile(checkout, ciPage)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?s)```yaml\n(name: .*?)```").FindAllStringSubmatch(string(page), -1) {
		texts = append(texts, m[1])
	}
	if len(texts) != 2 {
		t.Fatalf("%s has %d workflows, want one for the gate and one for the action", ciPage, len(texts))
	}
	return texts
}

// workflows returns the paths of the repository's workflows, and the parsed form of those and of the manual's.
func workflows(t *testing.T) (files []string, all map[string]workflow) {
	t.Helper()
	all = map[string]workflow{}
	add := func(name string, text []byte) {
		var w workflow
		if err := yaml.Unmarshal(text, &w); err != nil || w.Permissions == nil {
			t.Fatalf("%s must state its permissions: %v", name, err)
		}
		all[name] = w
	}
	files = glob(t, checkout, ".github/workflows/*.yml")
	for _, file := range files {
		text, err := fs.ReadFile(checkout, file)
		if err != nil {
			t.Fatal(err)
		}
		add("./"+file, text)
	}
	for i, text := range manualWorkflows(t) {
		add(fmt.Sprintf("%s, workflow %d", ciPage, i+1), []byte(text))
	}
	return files, all
}

// action is the part of action.yml that the tests check.
type action struct {
	Inputs map[string]yaml.Node
	Runs   struct{ Steps []workflowStep }
}

func readAction(t *testing.T) (a action) {
	t.Helper()
	text, err := fs.ReadFile(checkout, "action.yml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &a); err != nil {
		t.Fatal(err)
	}
	return a
}

// stepsByFile returns the steps of all jobs of each workflow.
func stepsByFile(t *testing.T) map[string][]workflowStep {
	t.Helper()
	steps := map[string][]workflowStep{}
	_, all := workflows(t)
	for file, w := range all {
		for _, job := range w.Jobs {
			steps[file] = append(steps[file], job.Steps...)
		}
	}
	return steps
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
				// A shard must replace its artifact for the job that merges the shards, which keeps every attempt's bundles.
				artifact := step.With["name"]
				replacesShard := strings.HasPrefix(artifact, "shard") && step.With["overwrite"] == "true"
				if step.isUpload() && !replacesShard && !strings.Contains(artifact, "github.run_attempt") {
					t.Errorf("%s: a second attempt of job %s would lose the artifact %s of the first", file, name, artifact)
				}
			}
		}
	}
}

// Each attempt of a job starts on an empty machine. Without the journal and the identity of the earlier attempts, one
// click on "Re-run failed jobs" would get a build with a rare bug through the gate.
func TestARerunJobKeepsItsJournal(t *testing.T) {
	runsGatedScenarios := regexp.MustCompile(`^make (chaos|nightly)( |$)`)
	keepsIdentity := regexp.MustCompile(`SEED=\$\{\{ github.run_number }} (RUN_ID=\S*\$\{\{ github.run_id }}|SHARD=)`)
	_, all := workflows(t)
	jobs := 0
	for file, w := range all {
		for name, job := range w.Jobs {
			run := slices.IndexFunc(job.Steps, func(s workflowStep) bool { return runsGatedScenarios.MatchString(s.Run) })
			if run < 0 {
				continue
			}
			jobs++
			if !keepsIdentity.MatchString(job.Steps[run].Run) {
				t.Errorf("%s: a rerun of job %s would be a new run: %s", file, name, job.Steps[run].Run)
			}
			restore, save := journalStep(job.Steps[:run], "restore"), journalStep(job.Steps[run:], "save")
			key := save.With["key"]
			switch {
			case save.If != "always()" || !strings.HasSuffix(key, "${{ github.run_id }}-${{ github.run_attempt }}"):
				t.Errorf("%s: job %s does not save the journal of each attempt", file, name)
			case restore.With["path"] != save.With["path"],
				restore.With["restore-keys"] != strings.TrimSuffix(key, "${{ github.run_attempt }}"):
				t.Errorf("%s: job %s does not restore the journal that it saves", file, name)
			case restore.With["fail-on-cache-miss"] != "${{ github.run_attempt > 1 }}":
				t.Errorf("%s: a rerun of job %s would go on without the journal", file, name)
			}
		}
	}
	if jobs == 0 {
		t.Error("no job runs the scenarios")
	}
}

// journalStep returns the step that uses the cache action "save" or "restore" on the journal, or the zero value.
func journalStep(steps []workflowStep, action string) workflowStep {
	for _, s := range steps {
		if strings.HasPrefix(s.Uses, "actions/cache/"+action+"@") && path.Base(s.With["path"]) == outdir.JournalFile {
			return s
		}
	}
	return workflowStep{}
}

// An output folder keeps the bundles of earlier runs in a hidden folder, and the gate may need them.
func TestUploadsIncludeHiddenFiles(t *testing.T) {
	all := stepsByFile(t)
	all["action.yml"] = readAction(t).Runs.Steps
	for file, steps := range all {
		for _, step := range steps {
			if step.isUpload() && step.With["include-hidden-files"] != "true" {
				t.Errorf("%s uploads %s without include-hidden-files", file, step.With["path"])
			}
		}
	}
}

// Artifacts count towards the account's storage, by default for 90 days.
func TestWorkflowsLimitTheirArtifacts(t *testing.T) {
	for file, steps := range stepsByFile(t) {
		for _, step := range steps {
			if step.isUpload() && step.With["retention-days"] == "" {
				t.Errorf("%s: the artifact %s has no retention-days", file, step.With["name"])
			}
		}
	}
}

// The manual's workflows must pin the same versions of actions as the repository's, and give this repository's action
// only inputs that it has.
func TestWorkflowsOfTheManualUseKnownActions(t *testing.T) {
	all, inputs := stepsByFile(t), readAction(t).Inputs
	pinned := map[string]bool{}
	var shown []workflowStep
	for file, steps := range all {
		if strings.HasPrefix(file, ciPage) {
			shown = append(shown, steps...)
			continue
		}
		for _, step := range steps {
			pinned[step.Uses] = true
		}
	}
	for _, step := range shown {
		if !strings.HasPrefix(step.Uses, "OWNER/unibus@") {
			if step.Uses != "" && !pinned[step.Uses] {
				t.Errorf("%s uses %s, which no workflow of the repository uses", ciPage, step.Uses)
			}
			continue
		}
		for key := range step.With {
			if _, ok := inputs[key]; !ok {
				t.Errorf("%s: action.yml has no input %q", ciPage, key)
			}
		}
	}
}

// onlyForATag is the condition of the steps that publish.
var onlyForATag = condition{If: "github.event_name == 'push'"}

func TestAReleaseIsProvedBeforeItIsPublished(t *testing.T) {
	_, all := workflows(t)
	jobs := all["./.github/workflows/release.yml"].Jobs
	var script string
	for _, name := range []string{jobs["release"].Needs.Value, "release"} {
		for _, step := range jobs[name].Steps {
			runsForATag := step.condition == (condition{}) || step.condition == onlyForATag
			if jobs[name].condition == (condition{}) && runsForATag {
				script += step.Run + "\n"
			}
		}
	}
	before, _, publishes := strings.Cut(script, "make release\n")
	for _, command := range []string{"make test-all\n", "make chaos gate SEED=", "SCENARIO=deploy-rehearsal",
		"chaos gate --build bin/package/usr/bin/membershipd"} {
		if !publishes || !strings.Contains(before, command) {
			t.Errorf("'make release' does not depend on %q", command)
		}
	}
}

// Each step that publishes needs the token.
func TestAReleaseByHandPublishesNothing(t *testing.T) {
	_, all := workflows(t)
	release := all["./.github/workflows/release.yml"]
	if _, ok := release.On["workflow_dispatch"]; !ok {
		t.Error("a release cannot be started by hand")
	}
	for _, job := range release.Jobs {
		for _, step := range job.Steps {
			if hasToken := step.Env["GITHUB_TOKEN"] != ""; hasToken != (step.condition == onlyForATag) {
				t.Errorf("%q has the condition %+v; those steps that get the token, and no others, need a tag", step.Run,
					step.condition)
			}
		}
	}
}
