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

//go:embed experiments
var experiments embed.FS

const issues = "https://github.com/nats-io/nats-server/issues/"

// asExperiments are the bugs that experiments/ID.yaml reproduces. One with a ControlNote also has
// ID-control.yaml. Each file names the release that has the bug.
func asExperiments() []PublishedBug {
	return []PublishedBug{{
		ID: "6766", Title: "a JWT with a lower limit of connections leaves the account's streams without responders",
		Source: issues + "6766", Fixed: []string{"v2.11.2"}, Seeds: 3,
		Signatures: Signatures{{"write-gap", []string{check.CodeUnavailable, check.CodeGapTooLong}}},
	}, {
		ID: "7760", Title: "an interest stream drops messages after a consumer got one more filter",
		Source: issues + "7760", Fixed: []string{"v2.12.4"},
		Signatures: Signatures{{"consumer-trips-dispatch", []string{check.CodeNotDelivered}}},
	}, {
		ID: "8316", Title: "the answer of an imported service does not reach another leaf node",
		Source: issues + "8316", Fixed: []string{"v2.14.3"},
		Signatures: Signatures{{"requests-answered", []string{check.CodeNoAnswer}}},
	}, {
		ID: "8346", Title: "a stream misses the first messages of a source that was created again",
		Source: issues + "8346", Fixed: []string{"v2.15.3"},
		Signatures: Signatures{{"copy-company", []string{check.CodeSkipped}}},
	}, {
		ID: "8423", Title: "schedules in a work queue vanish when an earlier one fires",
		Source: issues + "8423", Fixed: []string{"v2.15.3"},
		Signatures: Signatures{{"schedules-fire", []string{check.CodeNeverFired}}},
	}, {
		ID: "5865", Title: "a mirror with one replica stops at a message with Nats-Expected-Stream",
		Source: issues + "5865", Fixed: []string{"v2.12.3"},
		Signatures: Signatures{{"copy-backup", []string{check.CodeBehind}}},
	}, {
		ID: "6894", Title: "the answer of a leaf node with permissions does not reach another cluster",
		Source: issues + "6894", Fixed: []string{"v2.12.3"},
		Signatures: Signatures{{"requests-answered", []string{check.CodeNoAnswer}}},
	}, {
		ID: "8003", Title: "a stream that gets replicas and a subject in one edit takes no publish to that subject",
		Source: issues + "8003", Fixed: []string{"v2.14.3"},
		Signatures: Signatures{{"subjects-orders", []string{check.CodeDeafSubject}}},
	}, {
		ID: "8431", Title: "a filtered source removes the other subjects of a work queue",
		Source: issues + "8431", Fixed: []string{"v2.15.3"},
		Signatures: Signatures{{"stream-intact", []string{check.CodeAckedMissing}}},
	}, {
		ID: "6759", Title: "a mirror with one subject transform does not start if its account may copy only that subject",
		Source: issues + "6759", Fixed: []string{"v2.11.2"},
		Signatures: Signatures{{"copy-copy", []string{check.CodeBehind}}},
	}, {
		ID: "8630", Title: "a source in another account stops after 2 MB", Source: issues + "8630",
		ControlNote: "with $JS.FC.> exported", Note: "a mistake in the configuration, which the server does not report",
		Signatures: Signatures{{"copy-history", []string{check.CodeBehind}}},
	}, {
		ID: "7481", Title: "a stream with two replicas takes no write while one is down, though other nodes have room",
		Source: issues + "7481", ControlNote: "with three replicas", Note: "documented: an operator must remove the peer",
		Signatures: Signatures{{"write-gap", []string{check.CodeGapTooLong}}},
	}, {
		ID: "lame-duck", Title: "publishes fail while one node after the other enters lame duck mode",
		Source: "https://github.com/nats-io/nats.py/issues/751", Seeds: 3,
		ControlNote: "without restarts", Note: "documented: a client must repeat a publish",
		Signatures: Signatures{{"failed-publishes", []string{check.CodeOpsFailed}}},
	}}
}

// WithAll calls do with [PublishedBugs], and with the bugs that are written as experiment files.
// The plans of those need files that exist only until do returns.
func WithAll(do func([]PublishedBug) error) error {
	dir, err := os.MkdirTemp("", "unibus-experiments-")
	if err != nil {
		return fmt.Errorf("write the experiments: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // its keys open only the test's own clusters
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

// unpack writes the experiments, and below them a new operator.
func unpack(dir string) error {
	files, noFiles := fs.Sub(experiments, "experiments")
	keys, noKeys := operatorFiles()
	if err := errors.Join(noFiles, noKeys); err != nil {
		return err
	}
	errs := []error{os.CopyFS(dir, files), os.Mkdir(filepath.Join(dir, "operator"), 0o700)}
	for name, content := range keys {
		errs = append(errs, os.WriteFile(filepath.Join(dir, "operator", name), content, 0o600))
	}
	return errors.Join(errs...)
}

// read completes a bug from its files.
func (b *PublishedBug) read(dir string) (err error) {
	b.plans = map[string]plan.Plan{}
	if b.Scenario, err = b.scenario(dir, b.ID); err != nil {
		return err
	}
	b.Affected = []string{b.plans[b.Scenario.Name].Server}
	if b.ControlNote != "" {
		b.Control = new(engine.Scenario)
		*b.Control, err = b.scenario(dir, b.ID+"-control")
	}
	return err
}

func (b *PublishedBug) scenario(dir, name string) (engine.Scenario, error) {
	f, err := experiment.Read(filepath.Join(dir, name+".yaml"))
	if err != nil {
		return engine.Scenario{}, err
	}
	p := f.Plan()
	p.Name = prefix + name
	b.plans[p.Name] = p
	return reuse(p.Scenario(), name), nil
}
