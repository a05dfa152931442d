package natsconf

import (
	"flag"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// flagSettings are the settings that flags stand for. The test replaces or leaves out all other flags.
var flagSettings = map[string]string{
	"js": "jetstream.enabled", "jetstream": "jetstream.enabled",
	"user": "authorization.user", "pass": "authorization.password", "auth": "authorization.token",
	"cluster_name": "cluster.name", "connect_retries": "cluster.connect_retries",
	"tlscert": "tls.cert_file", "tlskey": "tls.key_file", "tlscacert": "tls.ca_file",
	"D": "debug", "debug": "debug", "V": "trace", "trace": "trace", "VV": "trace_verbose",
	"DV": "debug trace", "DVV": "debug trace_verbose",
	"T": "logtime", "logtime": "logtime", "logtime_utc": "logtime_utc", "max_traced_msg_len": "max_traced_msg_len",
}

var (
	// commandFlags make nats-server do something else than serve.
	commandFlags = strings.Fields("h help help_tls v version t test_reload sl signal")
	leftOutFlags = strings.Fields("tlsverify s syslog r remote_syslog P pid ports_file_dir profile log_size_limit")
)

// readFlags returns the changes that the command line makes to the file, which it may name.
func (r *reader) readFlags() (changes cluster.Settings, err error) {
	args := r.Args
	if len(args) > 0 && path.Base(args[0]) == "nats-server" {
		args = args[1:]
	}
	flags, err := parseFlags(args)
	if err != nil {
		return nil, fmt.Errorf("nats-server refuses its arguments: %w", err)
	}
	noTLS := false
	flags.Visit(func(f *flag.Flag) {
		switch name := dashed(f.Name); {
		case slices.Contains(commandFlags, f.Name):
			err = fmt.Errorf("nats-server does not serve with the argument %s: remove it", name)
		case (name == "-c" || name == "--config") && r.File == "":
			r.File = r.find(r.Dir, f.Value.String())
		case (name == "-sd" || name == "--store_dir") && strings.HasPrefix(f.Value.String()+"/", "/tmp/"):
			r.note("your store is temporary, and does not outlive its container; that of the test outlives a restart")
		case name == "--tls":
			noTLS = f.Value.String() == "false"
		case flagSettings[f.Name] != "":
			changes = cluster.Merged(changes, settingsOf(f))
		case slices.Contains(leftOutFlags, f.Name):
			r.removed[name] = leftOut
		default:
			r.removed[name] = replaced
		}
	})
	if changes = cluster.Merged(changes, nil); noTLS {
		changes["tls"] = nil
	}
	return changes, err
}

func settingsOf(f *flag.Flag) cluster.Settings {
	s, value := cluster.Settings{}, f.Value.(flag.Getter).Get()
	for key := range strings.FieldsSeq(flagSettings[f.Name]) {
		if outer, inner, ok := strings.Cut(key, "."); ok {
			s[outer] = cluster.Settings{inner: value}
		} else {
			s[key] = value
		}
	}
	return s
}

// dashed spells a flag as nats-server's help does.
func dashed(name string) string {
	if len(name) <= 2 {
		return "-" + name
	}
	return "--" + name
}
