// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// object has the fields of Kubernetes objects that the tests read.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		Replicas                 int
		ServiceName, ClusterIP   string
		PublishNotReadyAddresses bool
		UpdateStrategy           struct{ Type string }
		Ports                    []struct{ Protocol string }
		Selector                 map[string]any
		VolumeClaimTemplates     []object
		Template                 struct {
			Metadata struct{ Labels map[string]any }
			Spec     podSpec
		}
		PodMetricsEndpoints []struct {
			Port, Scheme string
			TLSConfig    struct{ ServerName string }
		}
	}
}

type podSpec struct {
	TerminationGracePeriodSeconds int
	SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup uint32 }
	InitContainers, Containers    []containerSpec
	Volumes                       []struct {
		Name      string
		ConfigMap struct{ Name string }
		Secret    struct {
			SecretName  string
			DefaultMode os.FileMode
			Items       []struct{ Key, Path string }
		}
	}
}

type containerSpec struct {
	Name string
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef     struct{ FieldPath string }
			SecretKeyRef struct{ Name, Key string }
		}
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	StartupProbe, LivenessProbe, ReadinessProbe probe
}

type probe struct {
	HTTPGet struct{ Scheme, Port, Path string }
}

// pod is the main container of a running pod.
type pod struct {
	*container
	spec containerSpec
}

func (p pod) url(scheme, port, path string) string {
	for _, named := range p.spec.Ports {
		if named.Name == port {
			port = fmt.Sprint(named.ContainerPort)
		}
	}
	return scheme + "://" + p.ip + ":" + port + path
}

func (p pod) awaitReady() {
	for _, probe := range []probe{p.spec.StartupProbe, p.spec.LivenessProbe, p.spec.ReadinessProbe} {
		p.lab.await(p.name, func() error {
			g := probe.HTTPGet
			_, err := get(p.url(g.Scheme, g.Port, g.Path), "", &tls.Config{InsecureSkipVerify: true}) // as the kubelet does
			return err
		})
	}
}

// release runs the pods that Helm has rendered. A secret is a directory in the lab.
type release struct {
	*lab
	objects map[string]object // by "Kind/name"
	pods    map[string]pod
}

// start creates a pod with a new address.
func (r *release) start(workload string, ordinal int) pod {
	w, h := r.objects[workload], r.newHost()
	name, spec := fmt.Sprint(w.Metadata.Name, "-", ordinal), w.Spec.Template.Spec
	if s := r.objects["Service/"+w.Spec.ServiceName].Spec; s.ClusterIP == "None" && s.PublishNotReadyAddresses {
		r.resolve(name+"."+w.Spec.ServiceName+".prod.svc.cluster.local", h.ip)
	}
	volumes, ids := r.volumes(w, name, h), spec.SecurityContext
	fields := map[string]string{"metadata.name": name, "status.podIP": h.ip}
	for i, s := range slices.Concat(spec.InitContainers, spec.Containers) {
		c := r.margayContainer(name+"."+s.Name, h)
		c.user.Uid, c.user.Gid, c.user.Groups, c.args = ids.RunAsUser, ids.RunAsGroup, []uint32{ids.FSGroup}, slices.Clone(s.Args)
		for _, e := range s.Env {
			value := e.Value + fields[e.ValueFrom.FieldRef.FieldPath]
			c.env = append(c.env, e.Name+"="+value)
			for j, arg := range c.args {
				c.args[j] = strings.ReplaceAll(arg, "$("+e.Name+")", value)
			}
		}
		for _, m := range s.VolumeMounts {
			c.mount(volumes[m.Name], m.MountPath, m.ReadOnly)
		}
		c.protect("/")
		if c.start(); i < len(spec.InitContainers) {
			c.wait()
		}
		r.pods[name] = pod{c, s}
	}
	return r.pods[name]
}

// volumes creates a pod's volumes. Their files belong to root and the pod's fsGroup.
func (r *release) volumes(w object, name string, h *host) map[string]string {
	paths, spec := map[string]string{}, w.Spec.Template.Spec
	create := func(owner, volume string) string {
		paths[volume] = directory(filepath.Join(r.dir, "volumes", owner, volume), 0, spec.SecurityContext.FSGroup, os.ModeSetgid|0o775)
		return paths[volume]
	}
	for _, claim := range w.Spec.VolumeClaimTemplates {
		directory(create(name, claim.Metadata.Name)+"/lost+found", 0, 0, 0o700)
	}
	for _, v := range spec.Volumes {
		dir := create(h.ip, v.Name)
		if v.Secret.SecretName != "" && v.Secret.Items == nil {
			for _, file := range must(os.ReadDir(filepath.Join(r.dir, v.Secret.SecretName))) {
				v.Secret.Items = append(v.Secret.Items, struct{ Key, Path string }{file.Name(), file.Name()})
			}
		}
		for _, item := range v.Secret.Items {
			write(filepath.Join(dir, item.Path), read(filepath.Join(r.dir, v.Secret.SecretName, item.Key)), v.Secret.DefaultMode)
		}
		for file, text := range r.objects["ConfigMap/"+v.ConfigMap.Name].Data {
			write(filepath.Join(dir, file), text, 0o644)
		}
	}
	return paths
}
