package discover

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var jetStreamFlag = regexp.MustCompile(`^--?(?:js|jetstream)(?:=(\w+))?$`)

// hasJetStream reports whether the deployment runs the server with JetStream.
func (s *server) hasJetStream() bool {
	for _, arg := range slices.Backward(s.args) { // the last flag takes precedence, also over the configuration
		if m := jetStreamFlag.FindStringSubmatch(arg); m != nil {
			on, err := strconv.ParseBool(m[1])
			return on || err != nil // a flag without a value means true
		}
	}
	// "jetstream" is either a scalar or a block with "enabled", so at most one of the two values is set.
	value := strings.ToLower(s.configValue("jetstream") + s.configValue("jetstream", "enabled"))
	return s.parsed.Settings["jetstream"] != nil && !slices.Contains([]string{"false", "disable", "disabled"}, value)
}

// noteJetStreamOff reports the servers for which a run turns on JetStream although the deployment has it off.
func (d *Draft) noteJetStreamOff() {
	var off site
	for i, c := range d.sites {
		if i > 0 && c.isLeaf() { // a run leaves JetStream off on a leaf node
			continue
		}
		for _, s := range c.servers {
			if s.configUnreadable || s.hasJetStream() {
				continue
			}
			off.servers = append(off.servers, s)
			// A run repeats the warning for a server with a configuration or flags, but takes a server without either
			// for the default server, which has JetStream.
			if s.config == "" && len(s.args) == 0 {
				s.args = []string{"-js=false"}
			}
		}
	}
	if len(off.servers) > 0 {
		d.note(NotFound, "JetStream on %s: the test turns it on, and so differs from this deployment; if another file "+
			"turns it on, name that file with --from", off.names())
	}
}
