package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// kind is the part of a project that is refused.
type kind string

const (
	ofService kind = "service"
	ofNetwork kind = "network"
	ofVolume  kind = "volume"
)

// refusal is a reason why a test does not start a service.
type refusal struct {
	kind      kind
	name, why string
	key       string // of a service, that has the cause
	target    string // of the mount that is the cause
	missing   string // the file that is the cause
}

func (r refusal) String() string {
	if r.missing != "" {
		return fmt.Sprintf("the %s %s is missing", r.key, r.missing)
	}
	return fmt.Sprintf("the %s %s %s", r.kind, r.name, r.why)
}

// refusals lists all that a run has against a service, if it allows nothing. Of a server only the networks stay.
func (s *Source) refusals(name string, isServer bool) (all []refusal) {
	service := s.Services[name]
	add := func(r refusal) {
		if r.why+r.missing != "" {
			r.kind, r.name = cmp.Or(r.kind, ofService), cmp.Or(r.name, name)
			all = append(all, r)
		}
	}
	for _, network := range service.NetworksByPriority() {
		add(refusal{kind: ofNetwork, name: network, why: networkRisk(s.Networks[network])})
	}
	add(refusal{key: "network_mode", why: namespaceRisk(service.NetworkMode)})
	if isServer {
		return all
	}
	for _, r := range slices.Concat(serviceRisks(service), missing("env_file", service.EnvFiles),
		missing("label_file", labelFiles(service.ContainerSpec))) {
		add(r)
	}
	for _, v := range service.Volumes {
		if v.Type == types.VolumeTypeVolume {
			add(refusal{kind: ofVolume, name: v.Source, why: volumeRisk(s.Volumes[v.Source])})
		}
	}
	return all
}

func missing(key string, files []types.EnvFile) (all []refusal) {
	for _, file := range files {
		if bool(file.Required) && isMissing(file.Path) {
			all = append(all, refusal{key: key, missing: file.Path})
		}
	}
	return all
}

// refusals names missing files, and what reaches beyond the test's copy unless the experiment allows it.
func (p *Project) refusals() (errs []error) {
	source, said := Source{Project: p.model}, map[string]bool{}
	for _, name := range p.model.ServiceNames() {
		for _, r := range source.refusals(name, p.isNATS(name)) {
			about := cmp.Or(r.missing, string(r.kind)+r.name)
			switch {
			case said[about]:
			case r.missing != "":
				errs = append(errs, fmt.Errorf("%s: create it", r))
			case !p.allows(r.name):
				errs = append(errs, fmt.Errorf("%s, so a test could change your own data: name the service in "+
					"'compose.without', or %s in 'compose.allow'", r, r.name))
			}
			said[about] = true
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

func serviceRisks(s types.ServiceConfig) (all []refusal) {
	add := func(key string, applies bool, why string) {
		if applies {
			all = append(all, refusal{key: key, why: why})
		}
	}
	privileged := func(h types.ServiceHook) bool { return h.Privileged }
	add("privileged", s.Privileged, "is privileged")
	add("post_start", slices.ContainsFunc(s.PostStart, privileged), "is privileged")
	add("pre_stop", slices.ContainsFunc(s.PreStop, privileged), "is privileged")
	add("use_api_socket", s.UseAPISocket, "uses the Docker socket")
	add("devices", len(s.Devices) > 0, "uses devices of the host")
	add("device_cgroup_rules", len(s.DeviceCgroupRules) > 0, "uses devices of the host")
	add("provider", s.Provider != nil, "has a provider")
	add("pre_start", len(s.PreStart) > 0, "has pre_start hooks")
	add("volume_driver", s.VolumeDriver != "", "has a volume driver")
	add("external_links", len(s.ExternalLinks) > 0, "has external links")
	for _, capability := range s.CapAdd {
		add("cap_add", slices.Contains(hostCapabilities, strings.TrimPrefix(strings.ToUpper(capability), "CAP_")),
			"has the capability "+capability)
	}
	for _, v := range s.Volumes {
		if leadsToHost(v) {
			all = append(all,
				refusal{key: "volumes", target: v.Target, why: "mounts " + v.Source + ", which is or has a socket or a device"})
		}
	}
	for _, from := range s.VolumesFrom {
		add("volumes_from", strings.HasPrefix(from, types.ContainerPrefix), "has the volumes of "+from)
	}
	add("pid", namespaceRisk(s.Pid) != "", namespaceRisk(s.Pid))
	add("ipc", namespaceRisk(s.Ipc) != "", namespaceRisk(s.Ipc))
	return all
}

func namespaceRisk(mode string) string {
	if slices.Contains([]string{"", "none", "private", "shareable"}, mode) ||
		strings.HasPrefix(mode, types.ServicePrefix) {
		return ""
	}
	return fmt.Sprintf("shares a namespace (%s)", mode)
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
