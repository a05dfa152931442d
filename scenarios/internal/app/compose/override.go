package compose

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// This file helps a user whose Docker Compose project ([Source]) the harness would refuse to run. A test runs a copy of
// the project, and refuses a missing file, or a setting that would let the copy reach the host or the user's data, such
// as 'privileged' or an external volume. Each such reason is a refusal.
//
// The remedy is an override file, which replaces settings with Compose's YAML tag !override and removes them with
// !reset.

// HostRisk describes how a service's own settings would let it act on the host, or returns "" if they would not. It
// ignores the service's networks and named volumes.
func (s *Source) HostRisk(service string) string {
	for _, r := range s.refusals(service, false /* isServer */) {
		if r.kind == kindService && r.missingFile == "" {
			return r.String()
		}
	}
	return ""
}

// Override returns a Compose override file, to be applied after the project's files, that removes every setting for
// which a run would refuse the given services and NATS servers. The file never adds access, so the test copy stays
// isolated from the user's data.
//
// needAttention and harmless describe the changes for the user. needAttention lists the changes that may break a
// service, and harmless lists replaced networks and volumes. A missing env_file appears in neither.
func (s *Source) Override(services, servers []string) (file string, needAttention, harmless []string) {
	yamlByName := map[kind]map[string]string{kindService: {}, kindNetwork: {}, kindVolume: {}}
	for _, name := range slices.Concat(services, servers) {
		refusals := s.refusals(name, slices.Contains(servers, name))
		for _, r := range refusals {
			text, instead := s.replacement(r, refusals)
			// Services can share a network or volume, and all refused mounts of a service yield the same text. Add it
			// only once, because YAML forbids duplicate keys.
			if !strings.Contains(yamlByName[r.kind][r.name], text) {
				yamlByName[r.kind][r.name] += text
			}
			switch {
			case r.kind != kindService:
				harmless = append(harmless, fmt.Sprintf("%s, so %s", r, instead))
			case r.key == "env_file": // [Source.Advice] tells the user about a missing env file
			case r.missingFile != "":
				needAttention = append(needAttention, fmt.Sprintf("%s: create it, or %s", r, instead))
			default:
				needAttention = append(needAttention,
					fmt.Sprintf("%s, so %s. If it cannot work so, name it in 'compose.allow' and "+
						"delete its override", r, instead))
			}
		}
	}
	for _, kind := range []kind{kindService, kindNetwork, kindVolume} {
		if len(yamlByName[kind]) > 0 {
			file += string(kind) + "s:\n"
		}
		for _, name := range slices.Sorted(maps.Keys(yamlByName[kind])) {
			file += fmt.Sprintf("  %q:%s\n", name, yamlByName[kind][name])
		}
	}
	return strings.ReplaceAll(file, "$", "$$"), needAttention, harmless // keep Compose from interpolating
}

// replacement returns the YAML that removes the cause of r, to be placed after the name of its service, network or
// volume, and a description of what the test does instead. serviceRefusals are all refusals of the same service.
func (s *Source) replacement(r refusal, serviceRefusals []refusal) (text, instead string) {
	const item = "\n      - "
	text = "\n    " + r.key + ":" // key is the service's refused setting
	switch {
	case r.kind != kindService: // a network or volume: drop all of its settings, such as 'external'
		return " !override {}", "the test has an empty one of its own"
	// Compose merges mounts by target, so mounting /dev/null there replaces the original.
	case r.mountTarget != "":
		for _, other := range serviceRefusals {
			if other.mountTarget != "" {
				text += item + strconv.Quote(os.DevNull+":"+other.mountTarget+":ro")
			}
		}
		return text, "the test mounts " + os.DevNull + " there"
	case r.key == "env_file": // list the files again, with the missing ones optional
		text += " !override"
		for _, f := range s.Services[r.name].EnvFiles {
			text += fmt.Sprintf(item+"{path: %q, format: %q, required: %t}", relative(s.WorkingDir, f.Path), f.Format,
				bool(f.Required) && !isMissing(f.Path))
		}
		return text, r.name + " starts without its variables"
	}
	return text + " !reset null", fmt.Sprintf("%s starts without '%s'", r.name, r.key)
}
