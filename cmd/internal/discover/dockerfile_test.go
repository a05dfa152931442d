package discover_test

import (
	"strings"
	"testing"
)

// builtServer is a project whose server is built from the Dockerfile that follows it.
const builtServer = `-- compose.yaml --
services: {bus: {build: .}}
-- bus.conf --
max_connections: 100
-- other.conf --
max_connections: 200
-- Dockerfile --
`

const (
	fromNATS  = "FROM nats:2.14.3\n"
	copyBus   = "COPY bus.conf /nats-server.conf\n"
	copyOther = "COPY other.conf /nats-server.conf\n"
)

// Each Dockerfile builds a server that reads bus.conf.
func TestDockerfileSyntax(t *testing.T) {
	for name, dockerfile := range map[string]string{
		"comment with a flag":      fromNATS + "# not --from=build \\\n" + copyBus,
		"comment in continuation":  fromNATS + "COPY bus.conf \\\n  # not --from=build\n\n  /nats-server.conf\n",
		"space after continuation": fromNATS + "COPY bus.conf \\ \t\n /nats-server.conf\n",
		"continuation in a word":   fromNATS + "COPY bus.\\\nconf /nats-server.conf\n",
		"continuation at the end":  fromNATS + "COPY bus.conf /nats-server.conf \\\n",
		"escape directive": "# syntax=docker/dockerfile:1\n# Escape = `\n" + fromNATS +
			"RUN dir c:\\\nCOPY bus.conf `\n /nats-server.conf\n",
		"late escape directive": "# a comment\n# escape=`\n" + fromNATS + "COPY bus.conf \\\n /nats-server.conf\n",
		"lower case and tabs":   "from\tnats:2.14.3\n  copy\t--chown=1:1\tbus.conf /nats-server.conf\n",
		"JSON form":             fromNATS + `COPY --link ["bus.conf", "/nats-server.conf"]`,
		"here-document":         fromNATS + copyBus + "RUN <<EOF\nfrom os import path\n EOF\nFROM python\nEOF\n",
		"two here-documents":    fromNATS + "RUN cat <<-'A' 3<< \"B\"\n\tA\nFROM python \\\nB\n" + copyBus,
		"no here-document":      fromNATS + "RUN echo 'a <<A' \"b <<B\" $((1 << 2)) <<<C\nLABEL a <<D\n" + copyBus,
		"stage name in capitals": "FROM nats:2.14.3 AS Base\n" + copyBus + "FROM python AS tools\n" + copyOther +
			"FROM base\n",
		"unnamed stages": fromNATS + "CMD [\"-js\"]\n" + fromNATS + copyBus,
		"argument of each stage": "ARG TAG=2.14.3\nFROM python\nARG TAG=3 FILE=other.conf\n" +
			"FROM nats:$TAG\nARG FILE=bus.conf\nCOPY $FILE /nats-server.conf\n",
		"global argument": "ARG FILE=bus.conf\n" + fromNATS + "ARG FILE\nCOPY $FILE /nats-server.conf\n",
		"inherited command": "FROM nats:2.14.3 AS base\nCMD [\"-D\"]\nFROM base\nCOPY bus.conf /\n" +
			`ENTRYPOINT ["nats-server", "-c", "/bus.conf"]`,
	} {
		for system, newline := range map[string]string{"unix": "\n", "windows": "\r\n"} {
			t.Run(name+"/"+system, func(t *testing.T) {
				d := draftOf(t, builtServer+strings.ReplaceAll(dockerfile, "\n", newline))
				compare(t, d, "writes: {cluster: {size: 1, server: v2.14.3, config: bus.conf}}")
			})
		}
	}
}

func TestCommentInDockerfileIsNotACopy(t *testing.T) {
	// After a real copy from an unknown image, the whole build context, including tool.py, may be the service's code.
	d := draftOf(t, `-- compose.yaml --
services: {bus: {image: "nats:2.14.3"}, site: {build: .}}
-- tool.py --
import nats
nats.connect("nats://bus:4222")
-- index.html --
-- Dockerfile --
FROM busybox
# COPY --from=build /out /srv
RUN fetch --from=mirror
COPY index.html /srv/
`)
	if text := must(d.Write()).Text(""); strings.Contains(text, "application: site") {
		t.Errorf("site is not a client:\n%s", text)
	}
}

func TestExposedPortIsFromTheStageThatRuns(t *testing.T) {
	d := draftOf(t, `-- compose.yaml --
services: {bus: {image: "nats:2.14.3"}, shop: {build: ., depends_on: [bus]}}
-- shop.py --
import nats
@app.post("/orders")
-- Dockerfile --
FROM python AS debug
EXPOSE 7001
FROM python
COPY shop.py .
RUN cat <<EOF
EXPOSE 7002
EOF
expose \
  7000/udp 7003-7005/TCP
`)
	compare(t, d, "{todo: true, drafts: [':7003']}")
}
