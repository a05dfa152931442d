package compose

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// maxVariableBytes is what Linux lets a program have in NAME=value.
const maxVariableBytes = 128 << 10

// findVariables collects the values of the secrets and configs that have 'environment'. The test's Compose file has
// only their names, and Compose reads no .env beside it.
func (p *Project) findVariables() (err error) {
	values := types.Mapping{}
	pass := func(o types.FileObjectConfig) types.FileObjectConfig {
		if _, set := p.model.Environment[o.Environment]; o.Environment == "" || o.Content == "" && !set {
			return o // Compose reports a variable that it needs
		}
		for had, taken := values[o.Environment]; taken && had != o.Content; had, taken = values[o.Environment] {
			o.Environment += "_" // each included project has a .env of its own
		}
		if len(o.Environment+"="+o.Content) >= maxVariableBytes {
			err = errors.Join(err, fmt.Errorf("the variable %s is larger than the limit of %d KiB: give its secret or "+
				"config a 'file'", o.Environment, maxVariableBytes>>10))
		}
		values[o.Environment] = o.Content
		return o
	}
	started := p.model.WithServicesDisabled() // a deep copy
	maps.DeleteFunc(started.Services, func(name string, _ types.ServiceConfig) bool { return p.isNATS(name) })
	started = started.WithoutUnnecessaryResources()
	for _, name := range slices.Sorted(maps.Keys(started.Secrets)) {
		p.model.Secrets[name] = types.SecretConfig(pass(types.FileObjectConfig(started.Secrets[name])))
	}
	for _, name := range slices.Sorted(maps.Keys(started.Configs)) {
		p.model.Configs[name] = types.ConfigObjConfig(pass(types.FileObjectConfig(started.Configs[name])))
	}
	p.variables = values.Values()
	return err
}
