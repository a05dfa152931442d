package compose

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// urlOrAddress matches a URL or a host:port pair, and captures the host: "api" in both http://api and api:8080.
var urlOrAddress = regexp.MustCompile(`://(?:[^/@\s]*@)?([\w.-]+)|([\w.-]+):\d`)

// callers maps each service to the services that may send it requests.
//
// This is a heuristic. A service calls every service whose address appears in its environment, command or entrypoint,
// not counting NATS services. If there is no such address, it is assumed to call everything in its depends_on.
func (p *Project) callers() map[string][]string {
	callers := map[string][]string{}
	hosts := p.hosts()
	for _, name := range p.model.ServiceNames() {
		s := p.model.Services[name]
		texts := slices.Concat(slices.Collect(maps.Values(s.Environment.ToMapping())), s.Command, s.Entrypoint)
		var called []string
		for _, m := range urlOrAddress.FindAllStringSubmatch(strings.ToLower(strings.Join(texts, " ")), -1) {
			if to := hosts[m[1]+m[2]]; to != "" && to != name && !p.isNATS(to) && !slices.Contains(called, to) {
				called = append(called, to)
			}
		}
		if len(called) == 0 {
			called = slices.Collect(maps.Keys(s.DependsOn))
		}
		for _, to := range called {
			callers[to] = append(callers[to], name)
		}
	}
	return callers
}
