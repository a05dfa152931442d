# Releases: archives, packages, SBOMs and checksums in dist/, and container images. Try it without
# publishing: make packages. Make selects the newest pinned nats-server and its Go.
version: 2
project_name: unibus

# A release is published in the repository that GITHUB_REPOSITORY names as OWNER/NAME. GitHub Actions sets that
# variable. Without it, the images are named localhost/chaos and localhost/membershipd.
env:
  - REGISTRY={{ with envOrDefault "GITHUB_REPOSITORY" "" }}ghcr.io/{{ tolower (dir .) }}{{ else }}localhost{{ end }}
  - HOMEPAGE=https://{{ with envOrDefault "GITHUB_REPOSITORY" "" }}github.com/{{ . }}{{ else }}unibus.example{{ end }}

before:
  hooks:
    - sh -c 'printenv EMBEDDED_NATS || { echo "run make packages or make release, which select nats-server"; exit 1; }'
    - sh -c '{{ .IsSnapshot }} || printenv GITHUB_REPOSITORY || { echo "set GITHUB_REPOSITORY=OWNER/NAME"; exit 1; }'
    # Refuses a tag whose sources are not recorded as that release.
    - sh cmd/membershipd/version.sh {{ if not .IsSnapshot }}-tag {{ .Tag }}{{ end }}
    - go run ./cmd/pack amd64 arm64
    - sut/deploy/packages/licenses.sh bin/licenses/membershipd.txt ./cmd/membershipd
    - sut/deploy/packages/licenses.sh bin/licenses/chaos.txt ./cmd/...
    - sut/deploy/packages/rootfs.sh bin/rootfs.tar
    - sh -c 'cmd/membershipd/version.sh > bin/membershipd.version'

builds:
  - id: membershipd
    main: ./cmd/membershipd
    binary: membershipd
    env: &env [CGO_ENABLED=0]
    goos: &os [linux]
    goarch: &arch [amd64, arm64]
    flags: &flags [-trimpath, -buildvcs=false]
    # The version of "make build", so that the binary has the digest that its proofs name.
    ldflags: ['-s -w -X main.version={{ mustReadFile "bin/membershipd.version" }}']
    mod_timestamp: &time "{{ .CommitTimestamp }}"
  - id: chaos
    main: ./cmd/chaos
    binary: chaos
    env: *env
    goos: *os
    goarch: *arch
    flags: *flags
    tags: [packed] # contains the programs that it starts
    ldflags:
      - >-
        -s -w -X main.version={{ if .IsSnapshot -}}
        {{ mustReadFile "cmd/internal/buildinfo/release.txt" }}-dev+{{ printf "%.12s" .FullCommit }}
        {{- if .IsGitDirty }}-dirty{{ end }}{{ else }}{{ .Version }}{{ end }}
    mod_timestamp: *time

archives:
  - id: membershipd
    ids: [membershipd]
    name_template: "membershipd_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    wrap_in_directory: true
    files:
      - LICENSE
      - { src: bin/licenses/membershipd.txt, dst: THIRD-PARTY-LICENSES.txt }
      - { src: "sut/deploy/cluster/*.sh", dst: cluster, strip_parent: true }
      - { src: sut/deploy/cluster/lib.bash, dst: cluster, strip_parent: true }
      - { src: sut/deploy/cluster/nodes.env, dst: cluster, strip_parent: true }
      - { src: "docs/*", dst: docs, strip_parent: true }
      - SECURITY.md
      - { src: sut/deploy/cluster/membershipd.service, dst: cluster, strip_parent: true }
      - { src: "sut/deploy/cluster/membershipd-backup.*", dst: cluster, strip_parent: true }
      - { src: sut/deploy/alerts/unibus.rules.yml, dst: monitoring, strip_parent: true }
      - { src: sut/deploy/grafana/unibus.json, dst: monitoring, strip_parent: true }
  - id: chaos
    ids: [chaos]
    name_template: "chaos_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    wrap_in_directory: true
    files:
      - LICENSE
      - { src: bin/licenses/chaos.txt, dst: THIRD-PARTY-LICENSES.txt }
      - { src: "docs/*", dst: docs, strip_parent: true }
      - SECURITY.md

nfpms:
  - id: membershipd
    package_name: membershipd
    ids: [membershipd]
    formats: [deb, rpm]
    file_name_template: "{{ .ConventionalFileName }}"
    description: |-
      Node of a unibus cluster
      NATS server with JetStream, and users, roles and rooms that every node knows.
    maintainer: &maintainer "unibus maintainers <maintainers@unibus.example>"
    vendor: &vendor unibus
    homepage: &homepage "{{ .Env.HOMEPAGE }}"
    license: &license MIT
    section: net
    mtime: &date "{{ .CommitDate }}"
    dependencies: [systemd]
    contents:
      - { src: sut/deploy/cluster/membershipd.service, dst: /usr/lib/systemd/system/membershipd.service }
      - { src: sut/deploy/cluster/membershipd-backup.service, dst: /usr/lib/systemd/system/membershipd-backup.service }
      - { src: sut/deploy/cluster/membershipd-backup.timer, dst: /usr/lib/systemd/system/membershipd-backup.timer }
      - { src: sut/deploy/packages/sysusers.conf, dst: /usr/lib/sysusers.d/membershipd.conf }
      - { src: sut/deploy/packages/membershipd.env, dst: /etc/unibus/membershipd.env, type: config|noreplace }
      - { src: sut/deploy/packages/backup.env, dst: /etc/unibus/backup.env, type: config|noreplace }
      - { src: "docs/*", dst: /usr/share/doc/membershipd/docs/ }
      - { src: SECURITY.md, dst: /usr/share/doc/membershipd/SECURITY.md }
      - { src: sut/deploy/alerts/unibus.rules.yml, dst: /usr/share/doc/membershipd/unibus.rules.yml }
      - { src: sut/deploy/grafana/unibus.json, dst: /usr/share/doc/membershipd/grafana.json }
      - { src: LICENSE, dst: /usr/share/doc/membershipd/copyright }
      - { src: bin/licenses/membershipd.txt, dst: /usr/share/doc/membershipd/THIRD-PARTY-LICENSES.txt }
    scripts:
      postinstall: sut/deploy/packages/postinstall.sh
      preremove: sut/deploy/packages/preremove.sh
      postremove: sut/deploy/packages/postremove.sh
  - id: chaos
    package_name: unibus-chaos
    ids: [chaos]
    formats: [deb, rpm]
    file_name_template: "{{ .ConventionalFileName }}"
    description: |-
      Breaks clusters on purpose and judges what they promised
      Tests clusters of nats-server and membershipd with faults, and writes reports that can be verified.
    maintainer: *maintainer
    vendor: *vendor
    homepage: *homepage
    license: *license
    section: net
    mtime: *date
    contents:
      - { src: "docs/*", dst: /usr/share/doc/unibus-chaos/docs/ }
      - { src: SECURITY.md, dst: /usr/share/doc/unibus-chaos/SECURITY.md }
      - { src: LICENSE, dst: /usr/share/doc/unibus-chaos/copyright }
      - { src: bin/licenses/chaos.txt, dst: /usr/share/doc/unibus-chaos/THIRD-PARTY-LICENSES.txt }

# Without BuildKit, Docker's cache takes the layer of one platform for that of the other.
dockers:
  - &image
    ids: [membershipd]
    goarch: amd64
    image_templates: ["{{ .Env.REGISTRY }}/membershipd:{{ .Version }}-amd64"]
    dockerfile: sut/deploy/packages/Dockerfile
    extra_files: [bin/rootfs.tar]
    build_flag_templates: [--no-cache, --platform=linux/amd64, "--label=org.opencontainers.image.version={{ .Version }}"]
  - <<: *image
    goarch: arm64
    image_templates: ["{{ .Env.REGISTRY }}/membershipd:{{ .Version }}-arm64"]
    build_flag_templates: [--no-cache, --platform=linux/arm64, "--label=org.opencontainers.image.version={{ .Version }}"]
  - &chaos-image
    <<: *image
    ids: [chaos]
    image_templates: ["{{ .Env.REGISTRY }}/chaos:{{ .Version }}-amd64"]
    dockerfile: sut/deploy/packages/chaos.Dockerfile
  - <<: *chaos-image
    goarch: arm64
    image_templates: ["{{ .Env.REGISTRY }}/chaos:{{ .Version }}-arm64"]
    build_flag_templates: [--no-cache, --platform=linux/arm64, "--label=org.opencontainers.image.version={{ .Version }}"]

docker_manifests:
  - name_template: "{{ .Env.REGISTRY }}/chaos:{{ .Version }}"
    image_templates:
      - "{{ .Env.REGISTRY }}/chaos:{{ .Version }}-amd64"
      - "{{ .Env.REGISTRY }}/chaos:{{ .Version }}-arm64"
  - name_template: "{{ .Env.REGISTRY }}/membershipd:{{ .Version }}"
    image_templates:
      - "{{ .Env.REGISTRY }}/membershipd:{{ .Version }}-amd64"
      - "{{ .Env.REGISTRY }}/membershipd:{{ .Version }}-arm64"

# One for each binary. That of chaos lists all modules of go.mod, because chaos contains other
# programs.
sboms:
  - id: membershipd
    ids: [membershipd]
    artifacts: binary
    documents: &document ["{{ .Binary }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}.cdx.json"]
    cmd: cyclonedx-gomod
    args: [bin, -json, -std, -version, "{{ .Version }}", -output, "$document", "$artifact"]
  - id: chaos
    ids: [chaos]
    artifacts: binary
    documents: *document
    cmd: cyclonedx-gomod
    # goreleaser passes few variables on. Without these the list would have the server of go.mod.
    env: ["GOFLAGS={{ .Env.GOFLAGS }}", 'GOTOOLCHAIN={{ envOrDefault "GOTOOLCHAIN" "auto" }}']
    args: [mod, -json, -std, -type, application, -output, "$document", ..]

checksum:
  name_template: "checksums.txt"

# Names files, packages and images. The commit's time orders the packages; an image's tag cannot have a "+".
snapshot:
  version_template: >-
    {{ mustReadFile "cmd/internal/buildinfo/release.txt" }}-dev.{{ .CommitTimestamp }}.g{{ .ShortCommit }}

changelog:
  disable: true

release:
  github:
    owner: '{{ dir (envOrDefault "GITHUB_REPOSITORY" "OWNER/unibus") }}'
    name: '{{ base (envOrDefault "GITHUB_REPOSITORY" "OWNER/unibus") }}'
