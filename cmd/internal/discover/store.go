package discover

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// checkStore reports a JetStream store that does not outlive its container. There are two cases:
//
//   - A store on a tmpfs is lost whenever the container stops. The server is marked volatile, so that faults
//     empty its store too.
//   - A store on no volume survives a restart, but not the replacement of the container. The server gets "-sd
//     /tmp", so that the run's verdict also warns about a temporary store.
func (d *Draft) checkStore(p *types.Project, c service, s *server) {
	if s.unreadable || !s.hasJetStream() {
		return
	}
	dir := c.abs(cmp.Or(s.store, s.value("jetstream", "store_dir"), s.value("store_dir"),
		path.Join(cmp.Or(c.env["TMPDIR"], "/tmp"), "nats")))
	volumes := slices.Clone(c.spec.Volumes)
	for _, tmpfs := range c.spec.Tmpfs {
		target, _, _ := strings.Cut(tmpfs, ":")
		volumes = append(volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeTmpfs, Target: target})
	}
	// Find the innermost volume that contains the store.
	var on types.ServiceVolumeConfig
	for _, v := range volumes {
		if len(v.Target) > len(on.Target) && filepath.IsLocal(relativeTo(v.Target, path.Join(dir, "jetstream"))) {
			on = v
		}
	}
	if on.Type == types.VolumeTypeTmpfs || p.Volumes[on.Source].DriverOpts["type"] == types.VolumeTypeTmpfs {
		d.note(Found, "a store that does not outlive its container: %s is on a tmpfs, so the faults empty it too", dir)
		s.volatile = true
	}
	if on.Target != "" || len(c.spec.VolumesFrom) > 0 {
		return
	}
	d.note(Found, "a store that does not outlive its container: %s is on no volume. Point -sd at a volume, "+
		"then remove '-sd /tmp' from the experiment", dir)
	s.args = append(s.args, "-sd", "/tmp")
}

func (s *server) hasJetStream() bool {
	off := slices.Contains([]string{"false", "disable", "disabled"}, s.value("jetstream")+s.value("jetstream", "enabled"))
	return s.parsed.Settings["jetstream"] != nil && !off || slices.ContainsFunc(s.args, jetStreamFlag.MatchString)
}

var jetStreamFlag = regexp.MustCompile(`^--?(js|jetstream)(=true)?$`)
