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
	// LoginsFile is on the machine of the harness, outside of the bundle.
	LoginsFile = "/logins.json"
	// CheckPhase is the step at which the explorer runs the checker on a copy of the world.
	CheckPhase = "ready for chaos check"
)

// leaveLogins are the steps that let the checker in: to the clients' account, and to the system
// account if the harness has a user there.
func leaveLogins(x simulated.Exploration, system bool) []engine.Step {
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
