package engine

import (
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file gives the harness a user in each NATS account that a scenario needs. The users must be known before the
// cluster starts, because their public keys go into the servers' configuration.

// accounts returns the sorted names of the accounts, other than the default account, that the scenario, its steps
// or their clients use.
func (s Scenario) accounts(steps []Step) []string {
	// ServerSettings is extra server configuration, which may define accounts.
	added, _ := s.Cluster.ServerSettings["accounts"].(cluster.Settings)
	all := slices.AppendSeq(slices.Clone(s.Cluster.Accounts), maps.Keys(added))
	for _, step := range steps {
		all = append(all, step.accounts...)
		d, ok := faults.Lookup(step.Spec.Verb) // false if the step is not a fault or an operator action
		if ok && d.Requires(step.Spec.Target, step.Spec.Args).System {
			all = append(all, workload.SystemAccount)
		}
		// An operator action, such as a purge, logs in to its target's account. An action on the account itself
		// (push-account) does not: it uses the system account or its own credentials.
		if ok && d.Has(faults.Instant) && d.On != faults.OnAccount {
			all = append(all, step.Spec.Target.Account)
		}
	}
	defaultAccount := cluster.Spec{Config: s.Cluster.Config}.Account()
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(a string) bool { return a == "" || a == defaultAccount })
}

// addUsers creates an nkey user in each account, adds the public keys to spec, and returns the users by account. It
// creates no users if the configuration defines accounts in JWTs: clients then authenticate with the credentials
// files in cluster.ServerConfig.Logins.
func addUsers(spec *cluster.Spec, accounts []string) (map[string]workload.Identity, error) {
	// The system account's name, unless the user's own server configuration (spec.Config) names it.
	system := "SYS"
	if c := spec.Config; c != nil && c.Credentials != "" { // the accounts are defined in JWTs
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
			users[workload.SystemAccount], users[system] = id, id // under its alias and its real name
			spec.SystemKey = id.Public()
			continue
		}
		if spec.AccountKeys == nil {
			spec.AccountKeys = map[string]string{}
		}
		users[account] = id
		spec.AccountKeys[account] = id.Public()
	}
	return users, nil
}
