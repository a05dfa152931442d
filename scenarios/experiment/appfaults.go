package experiment

import (
	"regexp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// This file lets a fault for nodes target an application or a Compose service, as in {fault: kill, target: db}.

// appEquivalents maps faults for nodes to the application faults with the same effect.
var appEquivalents = map[string]string{
	"kill": "kill-app", "stop": "stop-app", "pause": "pause-app", "isolate": "cut-app", "partition": "cut-app",
}

var (
	serviceName = regexp.MustCompile(`^[\w.-]+$`)
	nodeName    = regexp.MustCompile(`^n[0-9]+$`)
)

// useAppEquivalents replaces each fault for nodes whose target is an application by its equivalent.
func (f *File) useAppEquivalents(*Problems) {
	top := f.topology(&Problems{}) // the check that follows reports its mistakes
	for i, entry := range f.Faults {
		equivalent := appEquivalents[entry.Fault]
		isLabel := slices.ContainsFunc(f.Faults[:i], func(other Fault) bool { return other.Label == entry.Target })
		if equivalent == "" || isLabel || len(entry.args) > 0 {
			continue
		}
		if _, err := faults.ParseTarget(entry.Target, faults.OnNodes, top); err != nil && f.isAppName(entry.Target, top) {
			f.Faults[i].Fault = equivalent
		}
	}
}

// isAppName reports whether name can mean an application. The services of a Compose project are not known yet, so
// any name counts that does not look like a node's. A wrong name is reported when the project is read.
func (f *File) isAppName(name string, top cluster.Topology) bool {
	c := f.applications(&Problems{}, top)
	if c == nil || c.Check(top) != nil || !serviceName.MatchString(name) {
		return false
	}
	_, err := c.SelectInstances(name)
	return err == nil && (c.Compose == nil || !nodeName.MatchString(name))
}
