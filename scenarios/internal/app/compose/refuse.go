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

// This file finds the settings through which a test copy could reach the host or the user's real data, and which
// isolate therefore cannot make safe: external networks and volumes, privileged containers, the Docker socket, and so
// on. A run refuses such a project unless the experiment names the service, network or volume in compose.allow, or
// omits the service with compose.without.
//
// A [Source] is the user's Compose project as parsed, and a [Project] is that project prepared for a test. isolate
// (in isolate.go) rewrites it into the test copy.

// kind is the type of Compose object that a refusal is about.
type kind string

const (
	kindService kind = "service"
	kindNetwork kind = "network"
	kindVolume  kind = "volume"
)

// refusal is a reason why a test does not start a service.
type refusal struct {
	kind        kind
	name, why   string // why completes a sentence, as in "the service db is privileged"
	key         string // the service's key that causes the refusal, if any
	mountTarget string // the container path of the mount that causes it, if any
	missingFile string // set instead of why if a required file does not exist
}

func (r refusal) String() string {
	if r.missingFile != "" {
		return fmt.Sprintf("the %s %s is missing", r.key, r.missingFile)
	}
	return fmt.Sprintf("the %s %s %s", r.kind, r.name, r.why)
}

// refusals returns every reason to refuse a service, regardless of compose.allow. A NATS server is replaced by a relay
// that keeps only its network settings, so only these are checked if isServer is set.
func (s *Source) refusals(name string, isServer bool) (found []refusal) {
	service := s.Services[name]
	// add ignores a refusal without a reason, so callers can pass the result of a risk function unchecked.
	add := func(r refusal) {
		if r.why != "" || r.missingFile != "" {
			r.kind, r.name = cmp.Or(r.kind, kindService), cmp.Or(r.name, name)
			found = append(found, r)
		}
	}
	for _, network := range service.NetworksByPriority() {
		add(refusal{kind: kindNetwork, name: network, why: networkRisk(s.Networks[network])})
	}
	add(refusal{key: "network_mode", why: namespaceRisk(service.NetworkMode)})
	if isServer {
		return found
	}
	for _, r := range slices.Concat(serviceRisks(service), missingFiles("env_file", service.EnvFiles),
		missingFiles("label_file", labelFiles(service.ContainerSpec))) {
		add(r)
	}
	for _, v := range service.Volumes {
		if v.Type == types.VolumeTypeVolume {
			add(refusal{kind: kindVolume, name: v.Source, why: volumeRisk(s.Volumes[v.Source])})
		}
	}
	return found
}

// missingFiles returns a refusal for each required file that does not exist.
func missingFiles(key string, files []types.EnvFile) (refusals []refusal) {
	for _, file := range files {
		if bool(file.Required) && isMissing(file.Path) {
			refusals = append(refusals, refusal{key: key, missingFile: file.Path})
		}
	}
	return refusals
}

// refusalErrors returns an error for each missing file, and for each service, network or volume that reaches outside
// the test copy and is not in compose.allow.
func (p *Project) refusalErrors() (errs []error) {
	source := Source{Project: p.model}
	reported := map[string]bool{}
	for _, name := range p.model.ServiceNames() {
		for _, r := range source.refusals(name, p.isNATS(name)) {
			subject := cmp.Or(r.missingFile, string(r.kind)+r.name) // report each file or object only once
			switch {
			case reported[subject]:
			case r.missingFile != "":
				errs = append(errs, fmt.Errorf("%s: create it", r))
			case !p.allows(r.name):
				errs = append(errs, fmt.Errorf("%s, so a test could change your own data: name the service in "+
					"'compose.without', or %s in 'compose.allow'", r, r.name))
			}
			reported[subject] = true
		}
	}
	return errs
}

func (p *Project) allows(name string) bool { return slices.Contains(p.settings.Allow, name) }

// networkRisk returns why a network cannot be isolated, or "" if it can.
func networkRisk(n types.NetworkConfig) string {
	switch {
	case bool(n.External):
		return "is external"
	case n.Driver != "" && n.Driver != "bridge":
		return "has the driver " + n.Driver
	}
	return ""
}

// volumeRisk returns why a volume may hold the user's real data, or "" if it cannot.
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

// serviceRisks returns a refusal for each setting of s that gives it access to the host or to other containers.
func serviceRisks(s types.ServiceConfig) (risks []refusal) {
	add := func(key string, applies bool, why string) {
		if applies {
			risks = append(risks, refusal{key: key, why: why})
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
		if exposesHost(v) {
			risks = append(risks, refusal{key: "volumes", mountTarget: v.Target,
				why: "mounts " + v.Source + ", which exposes a socket or a device"})
		}
	}
	for _, from := range s.VolumesFrom {
		add("volumes_from", strings.HasPrefix(from, types.ContainerPrefix), "has the volumes of "+from)
	}
	add("pid", namespaceRisk(s.Pid) != "", namespaceRisk(s.Pid))
	add("ipc", namespaceRisk(s.Ipc) != "", namespaceRisk(s.Ipc))
	return risks
}

// namespaceRisk describes a network_mode, pid or ipc value that joins a namespace outside the project. It returns ""
// for any other value.
func namespaceRisk(mode string) string {
	if slices.Contains([]string{"", "none", "private", "shareable"}, mode) ||
		strings.HasPrefix(mode, types.ServicePrefix) {
		return ""
	}
	return fmt.Sprintf("shares a namespace (%s)", mode)
}

// exposesHost reports whether a mount gives access to more than files: it is a socket, device or pipe, or a directory
// that is likely to contain a daemon's socket. Mounting it read-only would not help, because a socket on a read-only
// mount still accepts requests.
func exposesHost(v types.ServiceVolumeConfig) bool {
	if v.Type != types.VolumeTypeBind {
		return v.Type == types.VolumeTypeNamedPipe
	}
	if info, err := os.Stat(v.Source); err == nil && info.Mode()&(fs.ModeSocket|fs.ModeDevice|fs.ModeNamedPipe) != 0 {
		return v.Source != os.DevNull
	}
	source := evalSymlinks(v.Source)
	dockerSocket := strings.TrimPrefix(os.Getenv("DOCKER_HOST"), "unix://")
	// /run holds the sockets of the host's daemons, but /run/media holds removable disks.
	exposesRunDir := slices.ContainsFunc([]string{"/run", "/var/run", evalSymlinks("/var/run")}, func(run string) bool {
		isSubdir := isWithinDir(run, source) && !isFile(source) && !isWithinDir(run+"/media", source)
		// The mount contains the run directory, or is a directory inside it.
		return isWithinDir(source, run) || isSubdir
	})
	return exposesRunDir || isWithinDir(source, dockerSocket) || isWithinDir(source, evalSymlinks(dockerSocket))
}

// evalSymlinks returns path with its symbolic links resolved, or unchanged if that fails. On macOS, /var and /tmp are
// links.
func evalSymlinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// isWithinDir reports whether path is dir, or below it.
func isWithinDir(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
