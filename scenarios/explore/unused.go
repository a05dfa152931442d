package explore

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
)

// Check returns why the target cannot be explored, without building it.
func (t Target) Check() error {
	if t.Experiment == "" {
		return t.checkNodes()
	}
	x, err := experiment.Read(t.Experiment)
	if err != nil {
		return err
	}
	p := t.planOf(x)
	if err := p.CheckSimulatedRates(); err != nil || p.App == nil {
		return x.Locate(err)
	}
	if err := p.App.CheckSimulable(); err != nil {
		return fmt.Errorf("%s: %w", t.Experiment, err)
	}
	return nil
}

// usedKeys are those of an experiment that an exploration follows. All others are named.
var usedKeys = []string{"cluster", "streams", "consumers", "load", "checks", "checks.lost_messages",
	"checks.copies_complete", "app", "apps", "follows", "checks.app_start", "checks.app_recovery", "checks.app_failures",
	"checks.app_skip", "buckets", "env_file", "drive"}

// instead says what takes the place of a key.
var instead = map[string]string{
	"name":                        "findings are named after their claims",
	"seed":                        "use --seed",
	"aim":                         "exploration picks the faults on the application, see --faults",
	"checks.longest_app_gap":      "the application must only work again after the faults",
	"checks.longest_unhealthy":    "the application must only be healthy again after the faults",
	"faults":                      "exploration picks its own, see --faults",
	"random":                      "exploration picks its own faults, see --faults and --faults-for",
	"checks.longest_write_gap":    "writes must only succeed again after the faults",
	"checks.longest_delivery_gap": "consumers must only deliver again after the faults",
	"checks.unjudged":             "exploration plants no losses",
	"checks.failed_publishes":     "publishes may fail while faults hit a majority",
	"checks.recovery":             "the cluster has a minute to converge",

	"compose": "only the cluster is explored, without any application or driver; name Go packages in 'apps' instead",
}

// notesOn names all of an experiment that an exploration leaves out or changes.
func notesOn(x experiment.File) []string {
	notes := slices.Clone(x.Notes())
	if base := filepath.Base(x.Source); strings.EqualFold(x.Name, strings.TrimSuffix(base, filepath.Ext(base))) {
		x.Name = "" // the default
	}
	for _, key := range slices.Concat(givenKeys("", reflect.ValueOf(x)), givenKeys("checks.", reflect.ValueOf(x.Checks))) {
		if !slices.Contains(usedKeys, key) {
			notes = append(notes, strings.TrimSuffix(fmt.Sprintf("'%s' is not used: %s", key, instead[key]), ": "))
		}
	}
	if names := x.Plan().ThrottledWorkloads(); names != "" {
		notes = append(notes, fmt.Sprintf("the simulation runs %g %% of the default rate of %s; a stated 'rate' holds",
			100*simulated.Density, names))
	}
	return notes
}

// givenKeys lists the keys of a struct that have a value.
func givenKeys(prefix string, v reflect.Value) (keys []string) {
	for i := range v.NumField() {
		if key, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("yaml"), ","); key != "" && !v.Field(i).IsZero() {
			keys = append(keys, prefix+key)
		}
	}
	return keys
}
