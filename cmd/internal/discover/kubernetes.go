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
	source string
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
		if err != nil && bytes.Contains(doc.text, []byte("nats")) && !bytes.Contains(doc.text, []byte("{{")) {
			d.note(LeftOut, "%s: %v", doc.path, err)
		}
	}
	var servers []*server
	source := ""
	for _, r := range all {
		at := slices.IndexFunc(r.Spec.Template.Spec.Containers, func(c podContainer) bool {
			return container{image: c.Image, command: c.Command}.isServer()
		})
		if at < 0 || r.Kind != "StatefulSet" && r.Kind != "Deployment" {
			continue
		}
		if source = cmp.Or(source, r.source); len(d.sites) > 0 || r.source != source {
			d.noteIgnoredServers(r.source)
			continue
		}
		for i := range min(*cmp.Or(r.Spec.Replicas, new(1)), maxReplicas) {
			name := fmt.Sprintf("%s-%d", r.Metadata.Name, i)
			servers = append(servers, d.serverIn(all.container(r, at, name), name, r.Metadata.Name))
		}
	}
	if len(servers) > 0 {
		d.adopt(source+": ", groupSites(servers, sameCluster))
		d.restarts = all.clientPolicies(d.servers())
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
			item.source = doc.path
			*all = append(*all, item)
		}
	}
}

// data returns the decoded content of the referenced ConfigMap or Secret. If several have the same name, one
// from the file source takes precedence.
func (all manifests) data(source string, configMap, secret dataRef) (data map[string]string) {
	for _, r := range all {
		isSecret := r.Kind == "Secret" && r.Metadata.Name == cmp.Or(secret.Name, secret.SecretName)
		isConfigMap := r.Kind == "ConfigMap" && r.Metadata.Name == configMap.Name
		if !isSecret && !isConfigMap {
			continue
		}
		if data != nil && r.source != source {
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
	for _, from := range spec.EnvFrom {
		maps.Copy(c.env, all.data(r.source, from.ConfigMap, from.Secret))
	}
	for _, v := range spec.Env {
		if from := v.ValueFrom; from == nil {
			c.env[v.Name] = expandPodVariables(v.Value, c.env)
		} else if from.Field != nil {
			c.env[v.Name] = podName
		} else if value, ok := all.data(r.source, from.ConfigMap, from.Secret)[from.ConfigMap.Key+from.Secret.Key]; ok {
			c.env[v.Name] = value
		}
	}
	for _, word := range slices.Concat(spec.Command, spec.Args) {
		c.command = append(c.command, expandPodVariables(word, c.env))
	}
	return c
}

// mounts returns the files that c receives from ConfigMap and Secret volumes.
func (all manifests) mounts(r resource, c podContainer) (mounts []mount) {
	volumes := map[string]map[string]string{}
	for _, v := range r.Spec.Template.Spec.Volumes {
		files := all.data(r.source, v.ConfigMap, v.Secret)
		for _, item := range slices.Concat(v.ConfigMap.Items, v.Secret.Items) {
			if content, ok := files[item.Key]; ok {
				files[item.Path] = content
			}
		}
		volumes[v.Name] = files
	}
	for _, m := range c.VolumeMounts {
		for name, content := range volumes[m.Name] {
			if m.SubPath == "" || m.SubPath == name {
				mounts = append(mounts, mount{target: path.Join(m.MountPath, name[len(m.SubPath):]), content: content})
			}
		}
	}
	return mounts
}

var podVariable = regexp.MustCompile(`\$\(\w+\)`)

// expandPodVariables expands $(NAME) references. It leaves a reference unchanged if the variable is unknown or
// its value is oversized.
func expandPodVariables(text string, env map[string]string) string {
	return podVariable.ReplaceAllStringFunc(text, func(ref string) string {
		if value, ok := env[ref[2:len(ref)-1]]; ok && len(value) <= maxLine {
			return value
		}
		return ref
	})
}
