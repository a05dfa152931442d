package compose

import (
	"errors"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// timeZoneFiles mean those of the engine's host, wherever chaos runs.
var timeZoneFiles = []string{"/etc/localtime", "/etc/timezone"}

// useHostPaths names each file that the engine mounts as the engine's host does. For a path that only the
// container of chaos has, the engine would mount an empty folder without a word.
func useHostPaths(m *types.Project, hostPath func(string) (string, error)) error {
	var errs []error
	onHost := func(path string) string {
		if path == "" || slices.Contains(timeZoneFiles, path) {
			return path
		}
		path, err := hostPath(path)
		errs = append(errs, err)
		return path
	}
	for _, s := range m.Services {
		for i, v := range s.Volumes {
			if isPlainBind(v) {
				s.Volumes[i].Source = onHost(v.Source)
			}
		}
	}
	for name, secret := range m.Secrets {
		secret.File = onHost(secret.File)
		m.Secrets[name] = secret
	}
	for name, config := range m.Configs {
		config.File = onHost(config.File)
		m.Configs[name] = config
	}
	return errors.Join(errs...)
}
