package discover_test

import (
	"os"
	"testing"
)

// A build step that mentions the configuration causes a note, and the experiment can still run.
func TestStepThatMayWriteTheConfigurationIsNoted(t *testing.T) {
	const (
		build  = "FROM python AS build\n"
		alpine = "FROM nats:2.14.3-alpine\n"
	)
	for name, dockerfile := range map[string]string{
		"file from a stage":      build + fromNATS + "COPY --from=build /out/a.conf /nats-server.conf\n",
		"file into a folder":     build + fromNATS + "COPY --from=0 /out/nats-server.conf /\n",
		"folder from a stage":    build + alpine + "COPY --from=build /out /etc/nats\n",
		"replaced from a stage":  build + fromNATS + copyBus + "COPY --from=build /a.conf /nats-server.conf\n",
		"download":               fromNATS + "ADD https://example.invalid/a.conf /nats-server.conf\n",
		"not in the context":     fromNATS + "COPY generated.conf /nats-server.conf\n",
		"archive":                alpine + "ADD conf.tar.gz /etc/nats/\n-- conf.tar.gz --\n",
		"written by a command":   alpine + "RUN generate --out=/etc/nats/nats-server.conf\n",
		"written by a script":    alpine + "WORKDIR /etc/nats\nRUN <<EOF\necho 'debug: true' >nats-server.conf\nEOF\n",
		"written after cd":       alpine + "RUN cd /etc/nats && generate > limits.conf\n",
		"edited":                 fromNATS + copyBus + "RUN sed -E -i 's|100|5|' /nats-server.conf && true\n",
		"overwritten with tee":   fromNATS + copyBus + "RUN generate ${A%b} | tee /nats-server.conf\n",
		"only read":              alpine + "RUN chown nats /etc/nats/nats-server.conf\n",
		"variables in a heredoc": fromNATS + "COPY <<EOF /nats-server.conf\n# for $USER\nmax_connections: 5\nEOF\n",
	} {
		t.Run(name, func(t *testing.T) {
			compare(t, draftOf(t, builtServer+dockerfile), "{says: ['the build of bus leaves']}")
		})
	}
}

func TestOtherStepsAreNotNoted(t *testing.T) {
	const defaults, bus = "{size: 1, server: v2.14.3}", "{size: 1, server: v2.14.3, config: bus.conf}"
	for name, tc := range map[string]struct{ dockerfile, cluster string }{
		"program from an image": {fromNATS + "COPY --from=busybox /bin/wget /\n", defaults},
		"users from an image":   {"FROM nats:2.14.3-alpine\nCOPY --from=busybox /etc/passwd /etc/\n", defaults},
		"written in a stage":    {fromNATS + "RUN generate > /nats-server.conf\n" + fromNATS, defaults},
		"folder from an image":  {fromNATS + copyBus + "COPY --from=busybox /bin/ /\n", bus},
	} {
		t.Run(name, func(t *testing.T) {
			compare(t, draftOf(t, builtServer+tc.dockerfile), "{omits: ['the build of'], writes: {cluster: "+tc.cluster+"}}")
		})
	}
}

func TestConfigurationInHereDocumentIsRecovered(t *testing.T) {
	const want = "# a comment\nmax = 5\nmax_connections: $max\n"
	d := draftOf(t, builtServer+fromNATS+"COPY <<'EOF' /nats-server.conf\n"+want+"EOF\n")
	compare(t, d, "writes: {cluster: {size: 1, server: v2.14.3, config: chaos.d/bus/nats-server.conf}}")
	if got := string(must(os.ReadFile("chaos.d/bus/nats-server.conf"))); got != want {
		t.Errorf("the configuration is %q, want %q", got, want)
	}
}
