package discover

import (
	"slices"
	"strings"
)

// This file is the part of 'chaos init' that decides which of the user's Compose services the experiment omits. 'chaos
// run' refuses settings with which a container could act on the host, so this file also writes an override file that
// removes them. It never writes 'compose.allow', which would permit those settings.
//
// An untested service is a NATS server outside the tested cluster, or a client that uses only such servers.

// omittable returns the services that a test can omit: monitors, NATS Streaming, untested servers and their
// clients, and non-clients that could act on the host. Such a service is kept if a kept service needs it. An
// untested server that is kept also keeps its clients, because they may answer requests.
func (p *project) omittable() (omittable []service) {
	var kept []service
	for _, s := range p.otherServices { // all services but the tested servers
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
			sharesUntestedServer := shareAny(kept[i].untestedServers, s.untestedServers)
			needed := kept[i].dependsOn(s) || sharesUntestedServer
			if needed {
				kept = append(kept, s)
			}
			return needed
		})
	}
	return omittable
}

// omittedServices returns the names for 'compose.without', and reports why each service is omitted.
func (d *Draft) omittedServices(p *project) (without []string) {
	var monitors []string
	for _, s := range p.omittable() {
		without = append(without, s.name)
		switch {
		case s.isUntested(): // reported by noteUntested
		case s.isMonitor():
			monitors = append(monitors, s.name)
		case streamingImage.MatchString(s.image):
			d.note(LeftOut, "%s: NATS Streaming is not supported, only nats-server", s.name)
		default: // HostRisk describes how the service could act on the host
			d.note(LeftOut, "%s, so it could affect this machine; no other service appears to need it",
				p.source.HostRisk(s.name))
		}
	}
	if len(monitors) > 0 {
		d.note(LeftOut, "monitoring services: %s", listNames(monitors))
	}
	return without
}

// writeOverride writes a Compose file that strips the settings that a run would refuse, and appends it to the files
// under the experiment's 'compose' key. It does nothing if there are no such settings.
func (d *Draft) writeOverride(p *project, keys *composeKeys) {
	var servers []string
	for _, address := range keys.NATS {
		name, _, _ := strings.Cut(address, ":")
		servers = append(servers, name)
	}
	// mayBreak lists the changes that may break a service, and harmless the replaced networks and volumes.
	text, mayBreak, harmless := p.source.Override(slices.DeleteFunc(p.ServiceNames(), func(name string) bool {
		return slices.Contains(keys.Without, name) || slices.Contains(servers, name)
	}), servers)
	if text == "" {
		return
	}
	file := d.supportDir.write("compose.yaml",
		"# Overrides for the test's copy of your project. They remove the settings that 'chaos run' would refuse.\n"+text)
	keys.Files = append(keys.Files, d.rel(file))
	for _, change := range mayBreak {
		d.note(ToDo, "%s (see %s)", change, file)
	}
	for _, change := range harmless {
		d.note(LeftOut, "%s (see %s)", change, file)
	}
}
