package discover

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file follows the project's restart policies. A run reads those of services from the Compose files. A program
// that runs in place of a service gets the key 'restart'.

// policies has the names of services or workloads, by their value of 'restart'.
type policies map[string][]string

func (all policies) add(policy, name string) { all[policy] = append(all[policy], name) }

// String is such as "always (api, worker), never (mail)".
func (all policies) String() string {
	var parts []string
	for _, policy := range slices.Sorted(maps.Keys(all)) {
		parts = append(parts, policy+" ("+some(slices.Sorted(slices.Values(all[policy])))+")")
	}
	return strings.Join(parts, ", ")
}

// inherit returns the policy of a program that stands for some services, or "" for the default.
func (d *Draft) inherit(program string, from policies) string {
	stated := slices.Collect(maps.Keys(from))
	switch len(stated) {
	case 0:
		return ""
	case 1:
		d.note(Guessed, "%s has the project's restart policy: %s", program, from)
		return stated[0]
	}
	d.note(LeftOut, "restart policies that differ: %s. Set 'restart' for %s, or it is on-failure", from, program)
	return ""
}

func deployPolicy(s types.ServiceConfig) *types.RestartPolicy {
	if s.Deploy == nil {
		return nil
	}
	return s.Deploy.RestartPolicy
}

func statesPolicy(s types.ServiceConfig) bool { return s.Restart != "" || deployPolicy(s) != nil }

// noteRestarts says what a run does when a service of the application exits, if the project has a policy.
func (d *Draft) noteRestarts(p *project) {
	all := policies{}
	var delayed []string
	for _, s := range p.applications() {
		all.add(p.source.Restart(s.spec), s.name)
		if policy := deployPolicy(s.spec); policy != nil && policy.Delay != nil {
			delayed = append(delayed, s.name)
		}
	}
	if len(p.clientPolicies()) > 0 {
		d.note(Found, "restart after an exit: %s", all)
	}
	if len(delayed) > 0 {
		d.note(LeftOut, "the delay before a restart of %s: a run has its own", some(delayed))
	}
}

// clientPolicies returns those that the services of the application state.
func (p *project) clientPolicies() policies {
	all := policies{}
	for _, s := range p.applications() {
		if statesPolicy(s.spec) {
			all.add(p.source.Restart(s.spec), s.name)
		}
	}
	return all
}

// programPolicies returns those of the services, active or not, that are named after the folder of a main package.
func (p *project) programPolicies(main string) policies {
	all := policies{}
	for name, s := range p.AllServices() {
		image, _, _ := strings.Cut(path.Base(s.Image), ":")
		if statesPolicy(s) && slices.Contains([]string{name, image}, filepath.Base(main)) {
			all.add(p.source.Restart(s), name)
		}
	}
	return all
}

// clientPolicies returns those of the workloads that have the address of a server. Kubernetes allows these kinds
// only one policy.
func (all manifests) clientPolicies(servers []*server) policies {
	found := policies{}
	for _, r := range all {
		isServer := slices.ContainsFunc(servers, func(s *server) bool { return s.name == r.Metadata.Name })
		if isServer || !slices.Contains([]string{"Deployment", "StatefulSet", "DaemonSet"}, r.Kind) {
			continue
		}
		for i := range r.Spec.Template.Spec.Containers {
			c := service{container: all.container(r, i, r.Metadata.Name)}
			hosts := hostsOf(strings.Split(strings.Join(c.settings(), ","), ","))
			if !c.isTool() && slices.ContainsFunc(servers, func(s *server) bool { return s.isAmong(hosts...) }) {
				found.add("always", r.Metadata.Name)
				break
			}
		}
	}
	return found
}
