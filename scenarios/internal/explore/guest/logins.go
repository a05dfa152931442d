package guest

import (
	"context"
	"encoding/json"
	"errors"
	"os"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/workload"
)

const (
	// LoginsFile holds the checker's credentials. It is on the harness's machine, outside the report bundle.
	LoginsFile = "/logins.json"
	// CheckPhase is the step at which the explorer runs the checker on a copy of the world.
	CheckPhase = "ready for chaos check"
)

// writeLogins returns the steps that write LoginsFile and announce CheckPhase, if x.Checkup is set. The file
// has a login for the clients' account and, if system is true, for the system account.
func writeLogins(x simulated.Exploration, system bool) []engine.Step {
	if !x.Checkup {
		return nil
	}
	scopes := []workload.Scope{{}}
	if system {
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
