package compose

import (
	"errors"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// timeZoneFiles are never translated: a mount of them refers to the Docker host's files, even if chaos itself runs in
// a container.
var timeZoneFiles = []string{"/etc/localtime", "/etc/timezone"}

// useHostPaths translates the paths of bind mounts, secrets and configs in m to paths on the Docker host. The two
// differ when chaos itself runs in a container. Given a path that exists only in that container, Docker would silently
// mount an empty directory.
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
