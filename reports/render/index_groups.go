package render

import (
	"slices"

	"github.com/unibus/unibus/reports"
)

// Titles of the groups on the index page that are not a kind of fault.
const (
	groupProblems = "Failed or inconclusive"
	groupCore     = "Core scenarios"
	groupOther    = "Other scenarios"
	groupNotRun   = "Not run"
)

// faultKinds groups the scenario families by the kind of fault, in the order of the index page. A family that is not
// listed, such as that of a user's experiment, appears under groupOther.
var faultKinds = []struct {
	title    string
	families []string
}{
	{"Crashes and restarts", []string{"restart", "starts", "graceful-stop", "failover", "short-failover",
		"object-failover", "copies", "removals", "priority-groups", "auth-cold-start"}},
	{"Network faults", []string{"partition", "gray-failure", "needless-elections", "placement", "topologies"}},
	{"Power failures", []string{"power-failure"}},
	{"Disk faults and damaged data", []string{"disk-fault", "damaged-data", "foreign-data", "rebuild"}},
	{"Clock faults", []string{"clock"}},
	{"Overload and resource limits", []string{"limits", "flood"}},
	{"Repeated and mixed faults", []string{"sequence", "random-faults", "faults", "every-workload", "everyday"}},
	{"Upgrades and maintenance", []string{"rolling-upgrade", "upgrade", "cert-rotation", "secret-rotation", "operations",
		"replacement", "recovery", "backup-restore", "second-site", "move", "deploy-rehearsal"}},
	{"Users and permissions", []string{"acl", "user-add", "seed-import"}},
	{"Regressions and performance", []string{"regressions", "cost", "aged-store"}},
	{"Checks of the harness", []string{"noop-faults", "lone-node-control"}},
}

// An indexGroup is a heading of the index page with its scenarios.
type indexGroup struct {
	Title string
	Rows  []indexRow
}

// groupRows sorts scenarios into the groups of the index page: problems first, then the core scenarios, then the rest
// by kind of fault. It omits empty groups. The problems keep their order in rows.
func groupRows(rows []indexRow) []indexGroup {
	var groups []indexGroup
	left := slices.Clone(rows)
	take := func(belongs func(indexRow) bool) (taken []indexRow) {
		for _, r := range left {
			if belongs(r) {
				taken = append(taken, r)
			}
		}
		left = slices.DeleteFunc(left, belongs)
		return taken
	}
	takeFamilies := func(families []string) (taken []indexRow) {
		for _, name := range families {
			taken = append(taken, take(func(r indexRow) bool { return r.Family == name })...)
		}
		return taken
	}
	notRun := take(func(r indexRow) bool { return r.Status == reports.StatusNotRun })
	problems := take(func(r indexRow) bool { return r.Status != reports.StatusPass })
	core := takeFamilies(mapSlice(coreFamilies, func(f coreFamily) string { return f.name }))
	groups = append(groups, indexGroup{groupProblems, problems}, indexGroup{groupCore, core})
	for _, kind := range faultKinds {
		groups = append(groups, indexGroup{kind.title, takeFamilies(kind.families)})
	}
	groups = append(groups, indexGroup{groupOther, left}, indexGroup{groupNotRun, notRun})
	return slices.DeleteFunc(groups, func(g indexGroup) bool { return len(g.Rows) == 0 })
}
