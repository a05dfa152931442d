package compose

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// HostRisk says how a service itself could act on this machine. It returns "" if it cannot.
func (s *Source) HostRisk(service string) string {
	for _, r := range s.refusals(service, false) {
		if r.kind == ofService && r.missing == "" {
			return r.String()
		}
	}
	return ""
}

// Override returns a Compose file that takes from the services and servers all that a run would refuse. It comes
// after the project's own files. It only takes away, so the copy stays apart from the user's data. Each change
// has a sentence, which is open if the service may not work so. A missing env_file has none.
func (s *Source) Override(services, servers []string) (file string, open, settled []string) {
	entries := map[kind]map[string]string{ofService: {}, ofNetwork: {}, ofVolume: {}}
	for _, name := range slices.Concat(services, servers) {
		refusals := s.refusals(name, slices.Contains(servers, name))
		for _, r := range refusals {
			text, instead := s.replacement(r, refusals)
			if !strings.Contains(entries[r.kind][r.name], text) {
				entries[r.kind][r.name] += text
			}
			switch {
			case r.kind != ofService:
				settled = append(settled, fmt.Sprintf("%s, so %s", r, instead))
			case r.key == "env_file": // see [Source.Advice]
			case r.missing != "":
				open = append(open, fmt.Sprintf("%s: create it, or %s", r, instead))
			default:
				open = append(open, fmt.Sprintf("%s, so %s. If it cannot work so, name it in 'compose.allow' and "+
					"delete its override", r, instead))
			}
		}
	}
	for _, kind := range []kind{ofService, ofNetwork, ofVolume} {
		if len(entries[kind]) > 0 {
			file += string(kind) + "s:\n"
		}
		for _, name := range slices.Sorted(maps.Keys(entries[kind])) {
			file += fmt.Sprintf("  %q:%s\n", name, entries[kind][name])
		}
	}
	return strings.ReplaceAll(file, "$", "$$"), open, settled
}

// replacement returns the YAML that follows the name of what is refused. all has the refusals of the same service.
func (s *Source) replacement(r refusal, all []refusal) (text, instead string) {
	const item = "\n      - "
	text = "\n    " + r.key + ":"
	switch {
	case r.kind != ofService:
		return " !override {}", "the test has an empty one of its own"
	case r.target != "":
		for _, other := range all {
			if other.target != "" {
				text += item + strconv.Quote(os.DevNull+":"+other.target+":ro")
			}
		}
		return text, "the test mounts " + os.DevNull + " there"
	case r.key == "env_file":
		text += " !override"
		for _, f := range s.Services[r.name].EnvFiles {
			text += fmt.Sprintf(item+"{path: %q, format: %q, required: %t}", relative(s.WorkingDir, f.Path), f.Format,
				bool(f.Required) && !isMissing(f.Path))
		}
		return text, r.name + " starts without its variables"
	}
	return text + " !reset null", fmt.Sprintf("%s starts without '%s'", r.name, r.key)
}
