package discover

import (
	"path"
	"slices"
	"strings"
)

// This file warns when a Dockerfile may create or change a server's configuration in a way that 'chaos init' cannot
// follow: with RUN, or with a copy from another stage, a URL or an archive. The experiment would then test the default
// settings, or an outdated copy, and nobody would notice.
//
// Only building the image would show what such a step does. "RUN sed -i ... nats.conf" changes the file, whereas
// "RUN chown nats nats.conf" does not. So any step that mentions the file or its folder causes a note, and the note
// does not keep the experiment from running.

// addOpaqueCopy records a COPY or ADD whose sources cannot be read on this machine.
func (s *stage) addOpaqueCopy(sources []string, target string) {
	s.opaqueSteps = append(s.opaqueSteps, strings.Join(sources, " ")+" "+s.abs(target))
}

// addHeredocCopy records a here-document that COPY or ADD writes to target, which is a folder or the file's name.
func (s *stage) addHeredocCopy(doc heredoc, target string) {
	for _, name := range []string{target, path.Join(target, doc.name)} {
		s.mounts = append(s.mounts, mount{target: s.abs(name), content: doc.body})
	}
	// Docker expands variables and escapes in an unquoted here-document, and the base image's variables are unknown.
	if !doc.quoted && strings.ContainsAny(doc.body, `$\`) {
		s.addOpaqueCopy([]string{doc.name}, target)
	}
}

// noteOpaqueSteps adds a note if the build of c's image may write the server's configuration. config is the path in c
// that the server's flags or mounts give, or "" if they give none.
func (d *Draft) noteOpaqueSteps(c container, config string) {
	if config == "" && len(c.command) > 0 { // this command reads no configuration
		return
	}
	if config == "" {
		config = imageConfigs[slices.IndexFunc(imageConfigs, c.readsConfig)]
	}
	config = c.abs(config)
	folder, name := path.Dir(config), path.Base(config)
	mentionsConfig := func(step string) bool {
		return strings.Contains(step, name) || folder != "/" && strings.Contains(step, folder)
	}
	if slices.ContainsFunc(c.opaqueSteps, mentionsConfig) {
		d.note(Guessed, "the build of %s leaves %s as it is, although a step of the Dockerfile mentions that file or "+
			"its folder; otherwise, copy the file out of the image and name it in 'cluster.config'", c.name, config)
	}
}
