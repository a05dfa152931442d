package discover

import "slices"

// This file handles untested servers. A project may have several unconnected NATS clusters, and the test
// replaces only the main one and the sites linked to it. The test cannot observe the traffic of the other
// servers, so those servers, and the clients that use only them, are treated as ordinary services and not as
// the application.

// serversOf returns the names of the servers that s uses. Weak evidence (depends_on alone, or an address that
// appears only in the source code) counts only if there is no strong evidence for any server.
func (p *project) serversOf(s service) []string {
	var sure, likely []string
	texts, code := s.addressTexts(), p.codeOf(s)
	for _, server := range p.servers {
		_, dependsOn := s.spec.DependsOn[server.name]
		inCode := slices.Contains(server.addressesIn(code.addresses...), overNATS)
		switch {
		case slices.Contains(server.addressesIn(texts...), overNATS), s.hasHost(server), inCode && dependsOn:
			sure = append(sure, server.name)
		case inCode, dependsOn:
			likely = append(likely, server.name)
		}
	}
	if sure == nil {
		return likely
	}
	return sure
}

// sortByClientCount returns the sites in descending order of the number of application services that use them.
func (p *project) sortByClientCount(sites []*site) []*site {
	clients := map[*site]int{}
	for _, s := range p.applications() {
		used := p.serversOf(s)
		for _, c := range sites {
			if overlap(c.members(), used) {
				clients[c]++
			}
		}
	}
	return slices.SortedStableFunc(slices.Values(sites), func(a, b *site) int { return clients[b] - clients[a] })
}

// separateUntested moves the servers that are not in tested from p.servers to p.others. It marks those servers,
// and the clients that use no tested server, as untested. unlinked lists the sites that are outside the test.
func (p *project) separateUntested(tested []*server, unlinked []*site) {
	isTested := func(name string) bool {
		return slices.ContainsFunc(tested, func(s *server) bool { return s.name == name })
	}
	for i, s := range p.others {
		if !s.isClient() && !toolImage.MatchString(s.image) {
			continue
		}
		if used := p.serversOf(s); used != nil && !slices.ContainsFunc(used, isTested) {
			p.others[i].role, p.others[i].untested = notClient, used
		}
	}
	all := p.servers
	p.servers = nil
	for _, s := range all {
		if isTested(s.name) {
			p.servers = append(p.servers, s)
		} else {
			s.role, s.untested = notClient, []string{s.name}
			for _, c := range unlinked {
				if slices.Contains(c.members(), s.name) {
					s.untested = c.members()
				}
			}
			p.others = append(p.others, s)
		}
	}
}

func (s service) isUntested() bool { return len(s.untested) > 0 }

// noteUntested reports the untested servers and clients. A run either omits them, or starts them because
// another service needs them.
func (d *Draft) noteUntested(p *project, unlinked []*site) {
	var running []string
	for _, s := range p.started(d.application.Compose) {
		if s.isUntested() {
			running = append(running, s.name)
		}
	}
	d.noteUnlinked(slices.DeleteFunc(unlinked, func(c *site) bool { return overlap(c.members(), running) }))
	for _, s := range p.others {
		if s.isUntested() && !s.isServer() && !slices.Contains(running, s.name) {
			d.note(LeftOut, "%s: it uses only %s", s.name, listNames(s.untested))
		}
	}
	if len(running) > 0 {
		d.note(LeftOut, "the traffic of %s: started for other services, but outside the tested cluster (%s)",
			listNames(running), d.sites[0].names())
	}
}
