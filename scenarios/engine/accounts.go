package engine

import (
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// accounts lists those besides the usual one in which the scenario, its steps or their clients
// work.
func (s Scenario) accounts(steps []Step) []string {
	added, _ := s.ServerSettings["accounts"].(cluster.Settings)
	all := slices.AppendSeq(slices.Clone(s.Accounts), maps.Keys(added))
	for _, step := range steps {
		all = append(all, step.accounts...)
		d, ok := faults.Lookup(step.Spec.Verb)
		if ok && d.Requires(step.Spec.Target, step.Spec.Args).System {
			all = append(all, workload.SystemAccount)
		}
		if ok && d.Has(faults.Instant) && d.On != faults.OnAccount {
			all = append(all, step.Spec.Target.Account)
		}
	}
	usual := cluster.Spec{Config: s.Config}.Account()
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(a string) bool { return a == "" || a == usual })
}

// addUsers creates a user in each account, and puts their keys into the spec. Accounts in JWTs take
// no such users: their clients have the files in cluster.ServerConfig.Logins.
func addUsers(spec *cluster.Spec, accounts []string) (map[string]workload.Identity, error) {
	system := "SYS"
	if c := spec.Config; c != nil && c.Credentials != "" {
		accounts = nil
	} else if c != nil {
		system = c.System
	}
	users := map[string]workload.Identity{}
	for _, account := range accounts {
		id, err := workload.NewIdentity()
		if err != nil {
			return nil, fmt.Errorf("create a user in the account %s: %w", account, err)
		}
		if account == workload.SystemAccount || account == system {
			users[workload.SystemAccount], users[system], spec.SystemKey = id, id, id.Public()
			continue
		}
		if spec.AccountKeys == nil {
			spec.AccountKeys = map[string]string{}
		}
		users[account], spec.AccountKeys[account] = id, id.Public()
	}
	return users, nil
}
