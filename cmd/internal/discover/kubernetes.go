package discover

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"
)

// This file finds nats-server in Kubernetes manifests, for the experiment that 'chaos init' writes (the Draft). It
// rebuilds each pod's container from its workload and the ConfigMaps and Secrets that it refers to, derives a server
// from that container, and groups the servers into clusters.

// resource holds the relevant fields of a StatefulSet, Deployment, ConfigMap, Secret or List.
type resource struct {
	Kind       string
	Metadata   struct{ Name string }
	Items      []resource
	Data       map[string]string
	StringData map[string]string `yaml:"stringData"`
	Spec       struct {
		Replicas *int
		Template struct{ Spec pod }
	}
	file string // the path of the manifest
}

type pod struct {
	Containers []podContainer
	Volumes    []struct {
		Name      string
		ConfigMap dataRef `yaml:"configMap"`
		Secret    dataRef
	}
}

type podContainer struct {
	Image         string
	Command, Args []string
	WorkingDir    string `yaml:"workingDir"`
	Env           []struct {
		Name, Value string
		ValueFrom   *struct {
			ConfigMap dataRef   `yaml:"configMapKeyRef"`
			Secret    dataRef   `yaml:"secretKeyRef"`
			Field     *struct{} `yaml:"fieldRef"`
		} `yaml:"valueFrom"`
	}
	EnvFrom []struct {
		ConfigMap dataRef `yaml:"configMapRef"`
		Secret    dataRef `yaml:"secretRef"`
	} `yaml:"envFrom"`
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
		SubPath   string `yaml:"subPath"`
	} `yaml:"volumeMounts"`
}

// dataRef refers to a ConfigMap or a Secret, or to one of its keys.
type dataRef struct {
	Name, Key  string
	SecretName string `yaml:"secretName"`
	Items      []struct{ Key, Path string }
}

type manifests []resource

// addManifests adds the servers in Kubernetes manifests, such as the output of 'helm template'. Only the first
// file with servers supplies them, but ConfigMaps and Secrets may come from any file.
func (d *Draft) addManifests(docs []document) {
	var all manifests
	for _, doc := range docs {
		err := all.read(doc)
		// Report only files that may be about NATS, and no unrendered Helm templates, which are not valid YAML.
		if err != nil && bytes.Contains(doc.text, []byte("nats")) && !bytes.Contains(doc.text, []byte("{{")) {
			d.note(LeftOut, "%s: %v", doc.path, err)
		}
	}
	var servers []*server
	serverFile := "" // the first file that has a server
	for _, r := range all {
		at := slices.IndexFunc(r.Spec.Template.Spec.Containers, func(c podContainer) bool {
			return container{image: c.Image, command: c.Command}.isServer()
		})
		if at < 0 || r.Kind != "StatefulSet" && r.Kind != "Deployment" {
			continue
		}
		serverFile = cmp.Or(serverFile, r.file)
		hasServersFromElsewhere := len(d.sites) > 0
		if hasServersFromElsewhere || r.file != serverFile {
			d.noteIgnoredServers(r.file)
			continue
		}
		replicas := 1 // the default in Kubernetes
		if r.Spec.Replicas != nil {
			replicas = *r.Spec.Replicas
		}
		for i := range min(replicas, maxReplicas) {
			name := fmt.Sprintf("%s-%d", r.Metadata.Name, i)
			servers = append(servers, d.serverIn(all.container(r, at, name), name, r.Metadata.Name))
		}
	}
	if len(servers) > 0 {
		d.addSites(serverFile+": ", groupSites(servers, sameCluster))
		d.noteJetStreamOff()
		d.restarts = all.clientPolicies(d.servers()) // the restart policies of the servers' clients
	}
}

// read appends the resources in doc. It ignores type errors, because other kinds of resource use the same field
// names with different types.
func (all *manifests) read(doc document) error {
	for decoder := yaml.NewDecoder(bytes.NewReader(doc.text)); ; {
		var r resource
		err := decoder.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if _, otherKind := errors.AsType[*yaml.TypeError](err); err != nil && !otherKind {
			return err
		}
		for _, item := range append(r.Items, r) {
			item.file = doc.path
			*all = append(*all, item)
		}
	}
}

// data returns the decoded content of the referenced ConfigMap or Secret. If several have the same name, one
// from preferredFile takes precedence.
func (all manifests) data(preferredFile string, configMap, secret dataRef) (data map[string]string) {
	for _, r := range all {
		isSecret := r.Kind == "Secret" && r.Metadata.Name == cmp.Or(secret.Name, secret.SecretName)
		isConfigMap := r.Kind == "ConfigMap" && r.Metadata.Name == configMap.Name
		if !isSecret && !isConfigMap {
			continue
		}
		if data != nil && r.file != preferredFile {
			continue
		}
		data = map[string]string{}
		for key, value := range r.Data {
			if plain, err := base64.StdEncoding.DecodeString(value); isSecret && err == nil {
				value = string(plain)
			}
			data[key] = value
		}
		maps.Copy(data, r.StringData)
	}
	return data
}

// container returns the workload's container at index, as it would run in the pod podName. Every fieldRef is
// assumed to refer to the pod's name.
func (all manifests) container(r resource, index int, podName string) container {
	spec := r.Spec.Template.Spec.Containers[index]
	c := container{name: r.Metadata.Name, image: spec.Image, env: map[string]string{}, mounts: all.mounts(r, spec)}
	c.workdir = spec.WorkingDir
	for _, from := range spec.EnvFrom {
		maps.Copy(c.env, all.data(r.file, from.ConfigMap, from.Secret))
	}
	for _, v := range spec.Env {
		// A reference is to either a ConfigMap or a Secret, so joining the two keys yields the one that is set.
		if from := v.ValueFrom; from == nil {
			c.env[v.Name] = expandPodVariables(v.Value, c.env)
		} else if from.Field != nil {
			c.env[v.Name] = podName
		} else if value, ok := all.data(r.file, from.ConfigMap, from.Secret)[from.ConfigMap.Key+from.Secret.Key]; ok {
			c.env[v.Name] = value
		}
	}
	for _, word := range slices.Concat(spec.Command, spec.Args) {
		c.command = append(c.command, expandPodVariables(word, c.env))
	}
	return c
}

// mounts returns the files that c receives from ConfigMap and Secret volumes, and its other volumes.
func (all manifests) mounts(r resource, c podContainer) (mounts []mount) {
	volumes := map[string]map[string]string{}
	for _, v := range r.Spec.Template.Spec.Volumes {
		files := all.data(r.file, v.ConfigMap, v.Secret)
		for _, item := range slices.Concat(v.ConfigMap.Items, v.Secret.Items) {
			if content, ok := files[item.Key]; ok {
				files[item.Path] = content // "items" gives a key another file name
			}
		}
		volumes[v.Name] = files
	}
	for _, m := range c.VolumeMounts {
		if len(volumes[m.Name]) == 0 { // put it first, so that the known files below it take precedence
			mounts = slices.Insert(mounts, 0, mount{target: m.MountPath, opaque: true})
		}
		for name, content := range volumes[m.Name] {
			if m.SubPath == "" || m.SubPath == name {
				// With a subPath, MountPath is the file itself, and the slice of name is empty.
				mounts = append(mounts, mount{target: path.Join(m.MountPath, name[len(m.SubPath):]), content: content})
			}
		}
	}
	return mounts
}

// maxPodValue limits the length of a substituted value, because nested references can grow exponentially.
const maxPodValue = 1 << 16

var podVariable = regexp.MustCompile(`\$\(\w+\)`)

// expandPodVariables expands $(NAME) references. It leaves a reference unchanged if the variable is unknown or
// its value is oversized.
func expandPodVariables(text string, env map[string]string) string {
	return podVariable.ReplaceAllStringFunc(text, func(ref string) string {
		if value, ok := env[ref[2:len(ref)-1]]; ok && len(value) <= maxPodValue {
			return value
		}
		return ref
	})
}
