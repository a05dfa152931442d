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

// checkStore names a store that ends with its container. One on no volume outlives a restart, but not a new
// container. The server then gets a temporary store as a flag, so that the verdict names it too.
func (d *Draft) checkStore(p *types.Project, c service, s *server) {
	if s.unread || !s.hasJetStream() {
		return
	}
	dir := c.abs(cmp.Or(s.store, s.word("jetstream", "store_dir"), s.word("store_dir"),
		path.Join(cmp.Or(c.env["TMPDIR"], "/tmp"), "nats")))
	volumes := slices.Clone(c.spec.Volumes)
	for _, tmpfs := range c.spec.Tmpfs {
		target, _, _ := strings.Cut(tmpfs, ":")
		volumes = append(volumes, types.ServiceVolumeConfig{Type: types.VolumeTypeTmpfs, Target: target})
	}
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
	off := slices.Contains([]string{"false", "disable", "disabled"}, s.word("jetstream")+s.word("jetstream", "enabled"))
	return s.parsed.Settings["jetstream"] != nil && !off || slices.ContainsFunc(s.args, jetStreamFlag.MatchString)
}

var jetStreamFlag = regexp.MustCompile(`^--?(js|jetstream)(=true)?$`)
