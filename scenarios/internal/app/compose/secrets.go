package compose

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// maxVariableBytes is Linux's limit on the size of one NAME=value entry in a process's environment.
const maxVariableBytes = 128 << 10

// findVariables sets p.variables to the values of the secrets and configs that come from an environment variable.
//
// The harness starts the user's project from a rewritten Compose file. That file has only the names of these variables,
// and Compose runs in a directory without the project's .env file. So the values must be passed in Compose's
// environment.
func (p *Project) findVariables() (err error) {
	values := types.Mapping{}
	// collect records the value of one secret or config, and returns it with the variable name under which the value is
	// passed.
	collect := func(o types.FileObjectConfig) types.FileObjectConfig {
		// o.Environment is the variable's name, and compose-go has put its value into o.Content.
		_, set := p.model.Environment[o.Environment]
		if o.Environment == "" || o.Content == "" && !set {
			return o // if Compose needs an unset variable, it reports that itself
		}
		// Each included project has its own .env, so one name can have several values. Append _ until the name is
		// free or has this value.
		for {
			value, taken := values[o.Environment]
			if !taken || value == o.Content {
				break
			}
			o.Environment += "_"
		}
		if len(o.Environment+"="+o.Content) >= maxVariableBytes {
			err = errors.Join(err, fmt.Errorf("the variable %s is larger than the limit of %d KiB: give its secret or "+
				"config a 'file'", o.Environment, maxVariableBytes>>10))
		}
		values[o.Environment] = o.Content
		return o
	}
	// Consider only the secrets and configs of services that the test starts, which excludes the replaced NATS servers.
	started := p.model.WithServicesDisabled() // a deep copy
	maps.DeleteFunc(started.Services, func(name string, _ types.ServiceConfig) bool { return p.isNATS(name) })
	started = started.WithoutUnnecessaryResources()
	for _, name := range slices.Sorted(maps.Keys(started.Secrets)) {
		p.model.Secrets[name] = types.SecretConfig(collect(types.FileObjectConfig(started.Secrets[name])))
	}
	for _, name := range slices.Sorted(maps.Keys(started.Configs)) {
		p.model.Configs[name] = types.ConfigObjConfig(collect(types.FileObjectConfig(started.Configs[name])))
	}
	p.variables = values.Values()
	return err
}
