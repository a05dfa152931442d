package guest

import (
	"context"
	"encoding/json"
	"errors"
	"os"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/workload"
)

// 'chaos check' inspects a running cluster. To test that command, the explorer runs it as a separate program (the
// checker) on a copy of the simulated cluster at the end of a run. This file leaves the credentials that it needs.

const (
	// LoginsFile holds the checker's credentials. It is on the harness's machine, outside the report bundle.
	LoginsFile = "/logins.json"
	// CheckPhase names a step that does nothing. Its name tells the explorer when to copy the simulation and run the
	// checker.
	CheckPhase = "ready for chaos check"
)

// writeLogins returns the steps that write LoginsFile and announce CheckPhase, or nil if the exploration does not test
// 'chaos check'. The file has a login for the clients' account and, if withSystem is true, for the system account.
func writeLogins(exploration simulated.Exploration, withSystem bool) []engine.Step {
	if !exploration.Checkup {
		return nil
	}
	scopes := []workload.Scope{{}} // the zero Scope is the clients' default account
	if withSystem {
		scopes = []workload.Scope{{Account: workload.SystemAccount}, {}}
	}
	return []engine.Step{engine.Do("write the logins", func(_ context.Context, r *engine.Run) error {
		var logins []workload.Login
		for _, s := range scopes {
			l, err := r.Env.In(s).Login()
			if err != nil {
				return err
			}
			logins = append(logins, l)
		}
		b, err := json.Marshal(logins)
		return errors.Join(err, os.WriteFile(LoginsFile, b, 0o600))
	}), engine.Do(CheckPhase, func(context.Context, *engine.Run) error { return nil })}
}
