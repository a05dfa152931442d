package discover

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file is part of 'chaos init', which drafts an experiment file from the user's deployment. It carries over the
// restart policies, so that 'chaos run' restarts an application that exits as the deployment would. 'chaos run' reads
// the policies of Compose services itself, so those are only reported to the user. A program that runs in place of a
// service gets the policy as its 'restart' key.

// restartPolicies maps a value of 'restart' to the services or workloads that have it.
type restartPolicies map[string][]string

func (all restartPolicies) add(policy, name string) { all[policy] = append(all[policy], name) }

// String returns, for example, "always (api, worker), never (mail)".
func (all restartPolicies) String() string {
	var parts []string
	for _, policy := range slices.Sorted(maps.Keys(all)) {
		parts = append(parts, policy+" ("+listNames(slices.Sorted(slices.Values(all[policy])))+")")
	}
	return strings.Join(parts, ", ")
}

// inheritPolicy returns the policy for a program that replaces the services in from. It returns "", meaning the
// default, if they state no policy or disagree.
func (d *Draft) inheritPolicy(program string, from restartPolicies) string {
	stated := slices.Collect(maps.Keys(from))
	switch len(stated) {
	case 0:
		return ""
	case 1:
		d.note(Guessed, "%s has the project's restart policy: %s", program, from)
		return stated[0]
	}
	d.note(LeftOut, "the restart policies, because they differ: %s. Set 'restart' for %s; the default is on-failure",
		from, program)
	return ""
}

func deployPolicy(s types.ServiceConfig) *types.RestartPolicy {
	if s.Deploy == nil {
		return nil
	}
	return s.Deploy.RestartPolicy
}

func statesPolicy(s types.ServiceConfig) bool { return s.Restart != "" || deployPolicy(s) != nil }

// noteRestarts reports what a run does when an application service exits, if any of them states a policy.
func (d *Draft) noteRestarts(p *project) {
	all := restartPolicies{}
	var delayed []string
	for _, s := range p.applications() {
		all.add(p.source.Restart(s.spec), s.name)
		if policy := deployPolicy(s.spec); policy != nil && policy.Delay != nil {
			delayed = append(delayed, s.name)
		}
	}
	if len(p.clientPolicies()) > 0 {
		d.note(Found, "restart policies: %s", all)
	}
	if len(delayed) > 0 {
		d.note(LeftOut, "the restart delay of %s: 'chaos run' uses a fixed delay", listNames(delayed))
	}
}

// clientPolicies returns the policies that the services which appear to be NATS clients state explicitly, translated to
// values of 'restart'.
func (p *project) clientPolicies() restartPolicies {
	all := restartPolicies{}
	for _, s := range p.applications() {
		if statesPolicy(s.spec) {
			all.add(p.source.Restart(s.spec), s.name)
		}
	}
	return all
}

// programPolicies returns the policies of the services, active or not, whose name or image matches the directory name
// of a Go main package.
func (p *project) programPolicies(mainDir string) restartPolicies {
	all := restartPolicies{}
	for name, s := range p.AllServices() {
		image, _, _ := strings.Cut(path.Base(s.Image), ":")
		if statesPolicy(s) && slices.Contains([]string{name, image}, filepath.Base(mainDir)) {
			all.add(p.source.Restart(s), name)
		}
	}
	return all
}

// clientPolicies returns the policies of the workloads that have a server's address. The policy is "always",
// the only one that Kubernetes allows for Deployments, StatefulSets and DaemonSets.
func (all manifests) clientPolicies(servers []*server) restartPolicies {
	found := restartPolicies{}
	for _, r := range all {
		isServer := slices.ContainsFunc(servers, func(s *server) bool { return s.name == r.Metadata.Name })
		if isServer || !slices.Contains([]string{"Deployment", "StatefulSet", "DaemonSet"}, r.Kind) {
			continue
		}
		for i := range r.Spec.Template.Spec.Containers {
			c := service{container: all.container(r, i, r.Metadata.Name)}
			// Look for a server address in the environment values and arguments. A value may be a comma-separated list.
			hosts := hostsOf(strings.Split(strings.Join(c.envAndArgValues(), ","), ","))
			// Monitors and tools such as nats-box also have a server's address, but are not the application.
			if !c.isTool() && slices.ContainsFunc(servers, func(s *server) bool { return s.matchesHost(hosts...) }) {
				found.add("always", r.Metadata.Name)
				break
			}
		}
	}
	return found
}
