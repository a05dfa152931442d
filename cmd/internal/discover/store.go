package discover

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// checkStore is the part of 'chaos init' that reports a JetStream store that does not outlive its container. c is the
// user's Compose service, and s is the server that the experiment derives from it. There are two cases:
//
//   - A store on a tmpfs is lost whenever the container stops. The server is marked volatile, so that faults
//     empty its store too.
//   - A store on no volume survives a restart, but not the replacement of the container. The server gets "-sd
//     /tmp", so that the run's verdict also warns about a temporary store.
func (d *Draft) checkStore(p *types.Project, c service, s *server) {
	if s.configUnreadable || !s.hasJetStream() {
		return
	}
	// The flag takes precedence over the configuration. Without either, nats-server uses a temporary directory.
	dir := c.abs(cmp.Or(s.storeDir, s.configValue("jetstream", "store_dir"), s.configValue("store_dir"),
		path.Join(cmp.Or(c.env["TMPDIR"], "/tmp"), "nats")))
	volumes := slices.Clone(c.spec.Volumes)
	for _, tmpfs := range c.spec.Tmpfs {
		target, _, _ := strings.Cut(tmpfs, ":")
		volumes = append(volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeTmpfs, Target: target})
	}
	for _, target := range c.fromImage.Volumes {
		target = path.Join("/", target) // Docker ignores the working directory here
		volumes = append(volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeVolume, Target: target})
	}
	// Find the innermost volume that contains the store, which nats-server puts in the subdirectory "jetstream". Of two
	// volumes with the same target the first wins, so the service's volumes take precedence over the image's.
	var volume types.ServiceVolumeConfig
	for _, v := range volumes {
		if len(v.Target) > len(volume.Target) && filepath.IsLocal(relativeTo(v.Target, path.Join(dir, "jetstream"))) {
			volume = v
		}
	}
	if volume.Type == types.VolumeTypeTmpfs || p.Volumes[volume.Source].DriverOpts["type"] == types.VolumeTypeTmpfs {
		d.note(Found, "a store that does not outlive its container: %s is on a tmpfs, so faults that stop a server "+
			"also erase its store", dir)
		s.storeOnTmpfs = true
	}
	// The volumes that volumes_from adds are not inspected, and one of them may hold the store.
	if volume.Target != "" || len(c.spec.VolumesFrom) > 0 {
		return
	}
	d.note(Found, "a store that does not outlive its container: %s is not on a volume. Point the server's -sd flag "+
		"at a volume, then remove '-sd /tmp' from the experiment", dir)
	s.args = append(s.args, "-sd", "/tmp")
}
