package discover

import "slices"

// This file handles the servers of a project that the test's cluster does not replace. The test cannot see their
// traffic, so their clients are no application.

// serversOf names the servers that a service uses, by the strongest sign that it has.
func (p *project) serversOf(s service) []string {
	var sure, likely []string
	texts, code := s.texts(), p.codeOf(s)
	for _, server := range p.servers {
		_, waits := s.spec.DependsOn[server.name]
		inCode := slices.Contains(server.addressesIn(code.addresses...), overNATS)
		switch {
		case slices.Contains(server.addressesIn(texts...), overNATS), s.hasHost(server), inCode && waits:
			sure = append(sure, server.name)
		case inCode, waits:
			likely = append(likely, server.name)
		}
	}
	if sure == nil {
		return likely
	}
	return sure
}

// byClients puts the sites with the most clients first.
func (p *project) byClients(sites []*site) []*site {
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

// setApart makes ordinary services of the servers that are not tested, and of the clients that use only those.
func (p *project) setApart(tested []*server, unlinked []*site) {
	isTested := func(name string) bool {
		return slices.ContainsFunc(tested, func(s *server) bool { return s.name == name })
	}
	for i, s := range p.others {
		if !s.isClient() && !toolImage.MatchString(s.image) {
			continue
		}
		if used := p.serversOf(s); used != nil && !slices.ContainsFunc(used, isTested) {
			p.others[i].role, p.others[i].apart = noClient, used
		}
	}
	all := p.servers
	p.servers = nil
	for _, s := range all {
		if isTested(s.name) {
			p.servers = append(p.servers, s)
		} else {
			s.role, s.apart = noClient, []string{s.name}
			for _, c := range unlinked {
				if slices.Contains(c.members(), s.name) {
					s.apart = c.members()
				}
			}
			p.others = append(p.others, s)
		}
	}
}

func (s service) isApart() bool { return len(s.apart) > 0 }

// noteApart says which of those services a run starts.
func (d *Draft) noteApart(p *project, unlinked []*site) {
	var running []string
	for _, s := range p.started(d.application.Compose) {
		if s.isApart() {
			running = append(running, s.name)
		}
	}
	d.noteUnlinked(slices.DeleteFunc(unlinked, func(c *site) bool { return overlap(c.members(), running) }))
	for _, s := range p.others {
		if s.isApart() && !s.isServer() && !slices.Contains(running, s.name) {
			d.note(LeftOut, "%s: it uses only %s", s.name, some(s.apart))
		}
	}
	if len(running) > 0 {
		d.note(LeftOut, "the traffic of %s: started for other services, but outside the tested cluster (%s)",
			some(running), d.sites[0].names())
	}
}
