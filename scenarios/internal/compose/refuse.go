package compose

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// refusals names what reaches beyond the test's copy, unless the experiment allows it.
func (p *Project) refusals() (errs []error) {
	refused := map[string]bool{}
	refuse := func(kind, name, why string) {
		if why != "" && !p.allows(name) && !refused[kind+name] {
			refused[kind+name] = true
			errs = append(errs, fmt.Errorf("the %s %s %s, so a test could change your own data: name the service in "+
				"'compose.without', or %[2]s in 'compose.allow'", kind, name, why))
		}
	}
	for _, name := range p.model.ServiceNames() {
		s := p.model.Services[name]
		for _, network := range s.NetworksByPriority() {
			refuse("network", network, networkRisk(p.model.Networks[network]))
		}
		if p.isNATS(name) { // only its networks stay
			refuse("service", name, namespaceRisk(s.NetworkMode))
			continue
		}
		refuse("service", name, serviceRisk(s))
		for _, v := range s.Volumes {
			if v.Type == types.VolumeTypeVolume {
				refuse("volume", v.Source, volumeRisk(p.model.Volumes[v.Source]))
			}
		}
	}
	return errs
}

func (p *Project) allows(name string) bool { return slices.Contains(p.settings.Allow, name) }

func networkRisk(n types.NetworkConfig) string {
	switch {
	case bool(n.External):
		return "is external"
	case n.Driver != "" && n.Driver != "bridge":
		return "has the driver " + n.Driver
	}
	return ""
}

func volumeRisk(v types.VolumeConfig) string {
	switch {
	case bool(v.External):
		return "is external"
	case v.Driver != "" && v.Driver != "local":
		return "has the driver " + v.Driver
	case len(v.DriverOpts) > 0 && v.DriverOpts["type"] != types.VolumeTypeTmpfs:
		return "mounts a device or a folder"
	}
	return ""
}

// hostCapabilities let a container act on its host.
var hostCapabilities = []string{"ALL", "SYS_ADMIN", "SYS_MODULE", "SYS_RAWIO", "SYS_TIME", "DAC_READ_SEARCH"}

func serviceRisk(s types.ServiceConfig) string {
	privileged := func(h types.ServiceHook) bool { return h.Privileged }
	switch {
	case s.Privileged, slices.ContainsFunc(slices.Concat(s.PostStart, s.PreStop), privileged):
		return "is privileged"
	case s.UseAPISocket:
		return "uses the Docker socket"
	case len(s.Devices)+len(s.DeviceCgroupRules) > 0:
		return "uses devices of the host"
	case s.Provider != nil, len(s.PreStart) > 0, s.VolumeDriver != "":
		return "has a provider, a volume driver or pre_start hooks"
	case len(s.ExternalLinks) > 0:
		return "has external links"
	}
	for _, capability := range s.CapAdd {
		if slices.Contains(hostCapabilities, strings.TrimPrefix(strings.ToUpper(capability), "CAP_")) {
			return "has the capability " + capability
		}
	}
	for _, v := range s.Volumes {
		if leadsToHost(v) {
			return "mounts " + v.Source + ", which is or has a socket or a device"
		}
	}
	for _, from := range s.VolumesFrom {
		if strings.HasPrefix(from, types.ContainerPrefix) {
			return "has the volumes of " + from
		}
	}
	return namespaceRisk(s.NetworkMode, s.Pid, s.Ipc)
}

func namespaceRisk(modes ...string) string {
	for _, mode := range modes {
		if !slices.Contains([]string{"", "none", "private", "shareable"}, mode) &&
			!strings.HasPrefix(mode, types.ServicePrefix) {
			return fmt.Sprintf("shares a namespace (%s)", mode)
		}
	}
	return ""
}

// leadsToHost reports whether a mount gives more than files. A read-only socket still takes requests.
func leadsToHost(v types.ServiceVolumeConfig) bool {
	if v.Type != types.VolumeTypeBind {
		return v.Type == types.VolumeTypeNamedPipe
	}
	if info, err := os.Stat(v.Source); err == nil && info.Mode()&(fs.ModeSocket|fs.ModeDevice|fs.ModeNamedPipe) != 0 {
		return v.Source != os.DevNull
	}
	source := resolved(v.Source)
	engine := strings.TrimPrefix(os.Getenv("DOCKER_HOST"), "unix://")
	return slices.ContainsFunc([]string{"/run", "/var/run", resolved("/var/run")}, func(run string) bool {
		return within(source, run) || within(run, source) && !isFile(source) && !within(run+"/media", source)
	}) || within(source, engine) || within(source, resolved(engine))
}

// resolved follows the links in a path, if it exists. On macOS, /var and /tmp are links.
func resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// within reports whether path is dir, or below it.
func within(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
