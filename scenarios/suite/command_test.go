package suite_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	. "github.com/onsi/ginkgo/v2"
	"github.com/onsi/ginkgo/v2/reporters"
	"github.com/onsi/ginkgo/v2/types"

	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/suite"
)

// underCommand is the run that the chaos command has prepared; nil if the suite was started by itself.
var underCommand = sync.OnceValues(func() (*suite.Config, error) {
	cfg, ok, err := suite.ReadConfig()
	if !ok || err != nil {
		return nil, err
	}
	return &cfg, nil
})

// writeJUnit leaves out the specs that are not of this run. CI systems follow cases by name. So the case that stands
// for a whole scenario is named after the catalogue, and the others lack the name that is there for --focus.
func writeJUnit(report Report, cfg *suite.Config) error {
	const container = "a cluster of three"
	specs := report.SpecReports
	report.SpecReports = nil
	for _, spec := range specs {
		s, ofScenario := scenarioOf(spec)
		switch {
		case ofScenario && !slices.Contains(cfg.Scenarios, s.Name), spec.LeafNodeType != types.NodeTypeIt && !spec.Failed():
			continue
		case slices.Contains(spec.LeafNodeLabels, label.Verdict):
			spec.ContainerHierarchyTexts, spec.ContainerHierarchyLabels = []string{container}, nil
			spec.LeafNodeText, spec.LeafNodeLabels = s.Name+": "+s.Doc, []string{s.Family}
		case ofScenario:
			spec.ContainerHierarchyTexts = slices.Clone(spec.ContainerHierarchyTexts)
			for i, text := range spec.ContainerHierarchyTexts {
				spec.ContainerHierarchyTexts[i] = strings.TrimSuffix(text, " ("+s.Name+")")
			}
		}
		report.SpecReports = append(report.SpecReports, spec)
	}
	return reporters.GenerateJUnitReport(report, filepath.Join(cfg.OutDir, bundle.JUnitFile))
}

// errGone ends scenarios whose command was killed, and can no longer interrupt them.
var errGone = errors.New("the command that started this run is gone")

// until returns a context that also ends when gone is closed. A signal to this process would not
// do: Ginkgo skips the removal of clusters after a second one.
func until(ctx context.Context, gone <-chan struct{}) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-gone:
			cancel(errGone)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// progressTo sends progress to the command's socket. The command never writes to it: when a read
// ends, the command is gone and the channel is closed. Without a path there is no command.
func progressTo(path string) (func(engine.Progress), <-chan struct{}, error) {
	if path == "" {
		return nil, nil, nil
	}
	conn, err := net.Dial("unix", path)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errGone, err)
	}
	gone := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, conn) // any end means the same
		close(gone)
	}()
	var mu sync.Mutex
	enc := json.NewEncoder(conn)
	return func(p engine.Progress) {
		mu.Lock()
		defer mu.Unlock()
		_ = enc.Encode(p) // progress is for display only
	}, gone, nil
}
