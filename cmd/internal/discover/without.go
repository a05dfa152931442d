package discover

import (
	"slices"
	"strings"
)

// This file chooses the services of a test, so that a run refuses none. It never writes 'compose.allow'.

// spare lists the services that a test does without, because no service that stays needs them. A server that stays
// keeps its clients: they may answer requests.
func (p *project) spare() (spare []service) {
	var kept []service
	for _, s := range p.others {
		reachesHost := !s.isClient() && p.source.HostRisk(s.name) != ""
		if s.isMonitor() || streamingImage.MatchString(s.image) || s.isApart() || reachesHost {
			spare = append(spare, s)
		} else {
			kept = append(kept, s)
		}
	}
	for i := 0; i < len(kept); i++ {
		spare = slices.DeleteFunc(spare, func(s service) bool {
			needed := kept[i].needs(s) || overlap(kept[i].apart, s.apart)
			if needed {
				kept = append(kept, s)
			}
			return needed
		})
	}
	return spare
}

// leaveOut names the spare services, and reports why.
func (d *Draft) leaveOut(p *project) (without []string) {
	var monitors []string
	for _, s := range p.spare() {
		without = append(without, s.name)
		switch {
		case s.isApart(): // see [Draft.noteApart]
		case s.isMonitor():
			monitors = append(monitors, s.name)
		case streamingImage.MatchString(s.image):
			d.note(LeftOut, "%s: NATS Streaming is another server than nats-server", s.name)
		default:
			d.note(LeftOut, "%s; no other service shows a need for it", p.source.HostRisk(s.name))
		}
	}
	if len(monitors) > 0 {
		d.note(LeftOut, "services that only watch: %s", some(monitors))
	}
	return without
}

// override writes a Compose file that takes from the other services what a run refuses, if there is any such thing.
func (d *Draft) override(p *project, keys *composeKeys) {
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
	file := d.side.write("compose.yaml", "# What the test's copy of the project does without.\n"+text)
	keys.Files = append(keys.Files, d.rel(file))
	for _, change := range open {
		d.note(ToDo, "%s (see %s)", change, file)
	}
	for _, change := range settled {
		d.note(LeftOut, "%s (see %s)", change, file)
	}
}
