package compose

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// urlOrAddress matches the host in http://api and in api:8080.
var urlOrAddress = regexp.MustCompile(`://(?:[^/@\s]*@)?([\w.-]+)|([\w.-]+):\d`)

// callers lists for each service those that have its address. One that shows no address of a service may call all
// that it waits for.
func (p *Project) callers() map[string][]string {
	callers, hosts := map[string][]string{}, p.hosts()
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
