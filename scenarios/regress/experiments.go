//go:build !wasip1

package regress

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// This file lists the known nats-server bugs that an ordinary experiment file reproduces, and loads those files as
// scenarios. Reproducing them shows that the harness can detect such bugs.

//go:embed experiments
var experiments embed.FS

// asExperiments returns the bugs that are reproduced by an experiment file, experiments/ID.yaml, which also names
// the affected release. A bug with a ControlNote also has ID-control.yaml, a variant that lacks the cause and must
// pass.
//
// An ID is usually the number of the upstream issue or pull request. A signature names a claim (a checked statement
// about the run), and the failure codes of that claim that count as a reproduction. Seeds is how many seeds to try for
// a bug that is a race.
func asExperiments() []PublishedBug {
	return []PublishedBug{{
		ID:         "6766",
		Seeds:      3,
		Signatures: Signatures{{"write-gap", []string{check.CodeUnavailable, check.CodeGapTooLong}}},
	}, {
		ID:         "7760",
		Signatures: Signatures{{"consumer-trips-dispatch", []string{check.CodeNotDelivered}}},
	}, {
		ID:         "8316",
		Signatures: Signatures{{"requests-answered", []string{check.CodeNoAnswer}}},
	}, {
		ID:         "8346",
		Signatures: Signatures{{"copy-company", []string{check.CodeSkipped}}},
	}, {
		ID:         "8423",
		Signatures: Signatures{{"schedules-fire", []string{check.CodeNeverFired}}},
	}, {
		ID:         "5865",
		Signatures: Signatures{{"copy-backup", []string{check.CodeBehind}}},
	}, {
		ID:         "6894",
		Signatures: Signatures{{"requests-answered", []string{check.CodeNoAnswer}}},
	}, {
		ID:         "8003",
		Signatures: Signatures{{"subjects-orders", []string{check.CodeDeafSubject}}},
	}, {
		ID:         "8431",
		Signatures: Signatures{{"stream-intact", []string{check.CodeAckedMissing}}},
	}, {
		ID:         "6759",
		Signatures: Signatures{{"copy-copy", []string{check.CodeBehind}}},
	}, {
		ID:          "8630",
		ControlNote: "with $JS.FC.> exported", Note: "a mistake in the configuration, which the server does not report",
		Signatures: Signatures{{"copy-history", []string{check.CodeBehind}}},
	}, {
		ID:          "7481",
		ControlNote: "with three replicas", Note: "documented: an operator must remove the peer",
		Signatures: Signatures{{"write-gap", []string{check.CodeGapTooLong}}},
	}, {
		ID:          "lame-duck",
		Seeds:       3,
		ControlNote: "without restarts", Note: "documented: a client must repeat a publish",
		Signatures: Signatures{{"failed-publishes", []string{check.CodeOpsFailed}}},
	}}
}

// WithAll calls do with [PublishedBugs] plus the bugs that are reproduced by experiment files. The experiments'
// plans refer to temporary files, so they are valid only until do returns.
func WithAll(do func([]PublishedBug) error) error {
	dir, err := os.MkdirTemp("", "unibus-experiments-")
	if err != nil {
		return fmt.Errorf("write the experiments: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // a leftover is harmless: its keys only open the test's own clusters
	if err := unpack(dir); err != nil {
		return fmt.Errorf("write the experiments: %w", err)
	}
	bugs := PublishedBugs()
	for _, b := range asExperiments() {
		if err := b.read(dir); err != nil {
			return err
		}
		bugs = append(bugs, b)
	}
	return do(bugs)
}

// unpack writes the embedded experiments to dir, and the files of a new NATS operator to dir/operator.
func unpack(dir string) error {
	files, err := fs.Sub(experiments, "experiments")
	if err != nil {
		return err
	}
	keys, err := operatorFiles()
	if err != nil {
		return err
	}
	errs := []error{os.CopyFS(dir, files), os.Mkdir(filepath.Join(dir, "operator"), 0o700)}
	for name, content := range keys {
		errs = append(errs, os.WriteFile(filepath.Join(dir, "operator", name), content, 0o600))
	}
	return errors.Join(errs...)
}

// read sets the bug's scenario, and its control if it has one, from the experiment files in dir.
func (b *PublishedBug) read(dir string) (err error) {
	b.describe() // fills in the title and the affected releases from the table of known bugs
	b.plans = map[string]plan.Plan{}
	if b.Scenario, err = b.scenario(dir, b.ID); err != nil {
		return err
	}
	if b.ControlNote != "" {
		b.Control = new(engine.Scenario)
		*b.Control, err = b.scenario(dir, b.ID+"-control")
	}
	return err
}

// scenario reads the experiment dir/name.yaml, stores its plan in b.plans, and returns its scenario.
func (b *PublishedBug) scenario(dir, name string) (engine.Scenario, error) {
	f, err := experiment.Read(filepath.Join(dir, name+".yaml"))
	if err != nil {
		return engine.Scenario{}, err
	}
	p := f.Plan()
	p.Name = prefix + name
	b.plans[p.Name] = p
	return reuse(p.Scenario(), name), nil // reuse sets the name and family of a published bug's scenario
}
