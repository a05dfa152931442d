package discover

import (
	"slices"
	"strings"
)

// This file decides which services a run omits, and writes an override file that removes the settings that a
// run would refuse. It never writes 'compose.allow', which would permit those settings.

// omittable returns the services that a test can omit: monitors, NATS Streaming, untested servers and their
// clients, and non-clients that could act on the host. Such a service is kept if a kept service needs it. An
// untested server that is kept also keeps its clients, because they may answer requests.
func (p *project) omittable() (omittable []service) {
	var kept []service
	for _, s := range p.others {
		reachesHost := !s.isClient() && p.source.HostRisk(s.name) != ""
		if s.isMonitor() || streamingImage.MatchString(s.image) || s.isUntested() || reachesHost {
			omittable = append(omittable, s)
		} else {
			kept = append(kept, s)
		}
	}
	// kept grows during the loop, so indirect dependencies are kept too.
	for i := 0; i < len(kept); i++ {
		omittable = slices.DeleteFunc(omittable, func(s service) bool {
			needed := kept[i].needs(s) || overlap(kept[i].untested, s.untested)
			if needed {
				kept = append(kept, s)
			}
			return needed
		})
	}
	return omittable
}

// leaveOut returns the names for 'compose.without', and reports why each service is omitted.
func (d *Draft) leaveOut(p *project) (without []string) {
	var monitors []string
	for _, s := range p.omittable() {
		without = append(without, s.name)
		switch {
		case s.isUntested(): // reported by noteUntested
		case s.isMonitor():
			monitors = append(monitors, s.name)
		case streamingImage.MatchString(s.image):
			d.note(LeftOut, "%s: NATS Streaming is another server than nats-server", s.name)
		default:
			d.note(LeftOut, "%s; no other service shows a need for it", p.source.HostRisk(s.name))
		}
	}
	if len(monitors) > 0 {
		d.note(LeftOut, "services that only watch: %s", listNames(monitors))
	}
	return without
}

// writeOverride writes a Compose file that strips the settings that a run would refuse, and appends it to
// keys.Files. It does nothing if there are no such settings.
func (d *Draft) writeOverride(p *project, keys *composeKeys) {
	var servers []string
	for _, address := range keys.NATS {
		name, _, _ := strings.Cut(address, ":")
		servers = append(servers, name)
	}
	text, open, settled := p.source.Override(slices.DeleteFunc(p.ServiceNames(), func(name string) bool {
		return slices.Contains(keys.Without, name) || slices.Contains(servers, name)
	}), servers)
	if text == "" {
		return
	}
	file := d.support.write("compose.yaml", "# What the test's copy of the project does without.\n"+text)
	keys.Files = append(keys.Files, d.rel(file))
	for _, change := range open {
		d.note(ToDo, "%s (see %s)", change, file)
	}
	for _, change := range settled {
		d.note(LeftOut, "%s (see %s)", change, file)
	}
}
