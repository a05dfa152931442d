package discover

import "slices"

// This file is part of 'chaos init', which drafts an experiment from the user's Compose project. A project may have
// several unconnected NATS clusters, and the test replaces only the main one and the sites (clusters or standalone
// servers) linked to it. The test cannot observe the traffic of the other servers, so those servers, and the clients
// that use only them, are treated as ordinary services and not as the application, the NATS clients under test.
//
// For example, if kiosk uses the server bus and auditor uses the unconnected server vault, the test replaces bus and
// checks kiosk. vault and auditor are untested.

// serversOf returns the names of the servers that s uses. Weak evidence (depends_on alone, or an address that
// appears only in the source code) counts only if there is no strong evidence for any server.
func (p *project) serversOf(s service) []string {
	var strong, weak []string
	texts := s.addressTexts()
	code := p.codeEvidenceOf(s)
	for _, server := range p.servers {
		_, dependsOn := s.spec.DependsOn[server.name]
		inCode := slices.Contains(server.protocolsIn(code.addresses...), overNATS)
		inSettings := slices.Contains(server.protocolsIn(texts...), overNATS) || s.hasHost(server)
		switch {
		case inSettings, inCode && dependsOn:
			strong = append(strong, server.name)
		case inCode, dependsOn:
			weak = append(weak, server.name)
		}
	}
	if strong == nil {
		return weak
	}
	return strong
}

// sortByClientCount returns the sites in descending order of the number of application services that use them.
func (p *project) sortByClientCount(sites []*site) []*site {
	clients := map[*site]int{}
	for _, s := range p.applications() {
		used := p.serversOf(s)
		for _, c := range sites {
			if shareAny(c.members(), used) {
				clients[c]++
			}
		}
	}
	return slices.SortedStableFunc(slices.Values(sites), func(a, b *site) int { return clients[b] - clients[a] })
}

// separateUntested moves the servers that are not in tested from p.servers to p.otherServices.
// It marks those servers, and the clients that use no tested server, as untested. unlinked lists the sites that are
// outside the test.
func (p *project) separateUntested(tested []*server, unlinked []*site) {
	isTested := func(name string) bool {
		return slices.ContainsFunc(tested, func(s *server) bool { return s.name == name })
	}
	for i, s := range p.otherServices {
		// Only clients, and tools such as nats-box, use a server.
		if !s.isClient() && !toolImage.MatchString(s.image) {
			continue
		}
		if used := p.serversOf(s); used != nil && !slices.ContainsFunc(used, isTested) {
			p.otherServices[i].likelihood = notClient
			p.otherServices[i].untestedServers = used
		}
	}
	all := p.servers
	p.servers = nil
	for _, s := range all {
		if isTested(s.name) {
			p.servers = append(p.servers, s)
			continue
		}
		s.likelihood = notClient
		s.untestedServers = clusterMembers(s.name, unlinked)
		p.otherServices = append(p.otherServices, s)
	}
}

// clusterMembers returns the names of the servers in the site that has the named server, or only that name if no site
// has it.
func clusterMembers(server string, sites []*site) []string {
	members := []string{server}
	for _, c := range sites {
		if slices.Contains(c.members(), server) {
			members = c.members()
		}
	}
	return members
}

func (s service) isUntested() bool { return len(s.untestedServers) > 0 }

// noteUntested reports the untested servers and clients. A run either omits them, or starts them because
// another service needs them.
func (d *Draft) noteUntested(p *project, unlinked []*site) {
	var running []string
	for _, s := range p.startedServices(d.application.Compose) {
		if s.isUntested() {
			running = append(running, s.name)
		}
	}
	// A site with a server that is started anyway is covered by the last note instead.
	d.noteUnlinked(slices.DeleteFunc(unlinked, func(c *site) bool { return shareAny(c.members(), running) }))
	for _, s := range p.otherServices {
		if s.isUntested() && !s.isServer() && !slices.Contains(running, s.name) {
			d.note(LeftOut, "%s: it uses only %s, which is outside the tested cluster", s.name, listNames(s.untestedServers))
		}
	}
	if len(running) > 0 {
		d.note(LeftOut, "the traffic of %s: started for other services, but outside the tested cluster (%s)",
			listNames(running), d.sites[0].names())
	}
}
