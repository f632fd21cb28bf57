package harness

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// foreignObjects are objects on a node's engine that Kontiki does not own and must never change.
type foreignObjects struct {
	containers []string
	images     map[string]string // tag by ID
}

// addForeignObjects adds an unrelated container and image to the node's engine. Their names and labels resemble
// Kontiki's.
func (n *Node) addForeignObjects(t *testing.T, clusterID string) {
	t.Helper()
	n.foreign = &foreignObjects{containers: []string{"kontiki-" + MainProject + "-by-hand"}, images: map[string]string{}}
	tag := "kontiki/app-by-hand:1"
	id := dockertest.Load(t, n.EngineHost, dockertest.Image{Tag: tag, Env: []string{"BY=hand"}})
	n.foreign.images[id] = tag
	dockertest.CreateStopped(t, n.EngineHost, n.foreign.containers[0], id, map[string]string{"kontiki.cluster": clusterID, "kontiki.project": MainProject})
}

// engineTidy returns an error unless the node's engine has exactly these objects: a running container for each
// deployment that serves here, the images of retained deployments, and the foreign objects.
func (n *Node) engineTidy(t testing.TB, clusterID string, ds map[string]fsm.Deployment) error {
	if n.EngineHost == "" {
		return nil
	}
	all := dockertest.ListAll(t, n.EngineHost)
	if err := n.sameContainers(all.Containers, clusterID, ds); err != nil {
		return err
	}
	if err := n.sameImages(all.Images, ds); err != nil {
		return err
	}
	for _, name := range all.Volumes {
		if !slices.ContainsFunc(values(ds), func(d fsm.Deployment) bool {
			return slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool {
				return strings.HasPrefix(name, "kontiki-"+d.Project+"_"+v.Name+"_"+n.Name+"_")
			})
		}) {
			return fmt.Errorf("left over: volume %s", name)
		}
	}
	return nil
}

func values(ds map[string]fsm.Deployment) (out []fsm.Deployment) {
	for _, d := range ds {
		out = append(out, d)
	}
	return out
}

// kept reports whether the deployment is serving or may serve later.
func kept(d fsm.Deployment) bool {
	return d.Artifact != nil && !d.Collected && d.Status != fsm.StatusFailed && d.Status != fsm.StatusCancelled
}

func (n *Node) sameContainers(there []dockertest.Container, clusterID string, ds map[string]fsm.Deployment) error {
	missing := map[string]bool{}
	for _, d := range ds {
		switch {
		case d.IsImage() && d.Live() && d.Serves(n.Name):
			missing["app "+d.Project+" "+d.ID] = true
		case !d.IsImage() && d.Serves(n.Name):
			missing["static "+d.Project+" "] = true
		}
	}
	found := 0
	for _, c := range there {
		name := strings.TrimPrefix(c.Names[0], "/")
		if slices.Contains(n.foreign.containers, name) {
			found++
			continue
		}
		l := c.Labels
		key := l["kontiki.role"] + " " + l["kontiki.project"] + " " + l["kontiki.deployment"]
		if l["kontiki.cluster"] != clusterID || l["kontiki.node"] != n.Name || l["kontiki.managed"] != "true" || !missing[key] {
			return fmt.Errorf("left over: container %s, %s, of %q: %s", name, c.State, key, c.Command)
		}
		if c.State != "running" {
			return fmt.Errorf("container %s is %s", name, c.State)
		}
		delete(missing, key)
	}
	if found != len(n.foreign.containers) {
		return fmt.Errorf("of somebody else's containers %v there are %d", n.foreign.containers, found)
	}
	for key := range missing {
		return fmt.Errorf("there is no container of %q", key)
	}
	return nil
}

func (n *Node) sameImages(there []dockertest.StoredImage, ds map[string]fsm.Deployment) error {
	explained, tags := map[string]bool{}, map[string]bool{}
	for _, d := range ds {
		if d.IsImage() && kept(d) {
			explained[d.Artifact.Image.ID] = true
			tags[strings.ToLower(d.ID[len(d.ID)-10:])] = true
		}
	}
	found, parents := map[string]bool{}, map[string]string{}
	for _, i := range there {
		found[i.ID], parents[i.ID] = true, i.ParentID
		tag, foreign := n.foreign.images[i.ID]
		if foreign && !slices.Contains(i.RepoTags, tag) {
			return fmt.Errorf("somebody else's image %s is only called %v", tag, i.RepoTags)
		}
		server := slices.ContainsFunc(i.RepoTags, func(t string) bool { return strings.HasPrefix(t, "kontiki/server:") })
		explained[i.ID] = explained[i.ID] || foreign || server
		for _, t := range i.RepoTags {
			if _, of, _ := strings.Cut(t, ":"); strings.HasPrefix(t, "kontiki/app-") && t != tag && !tags[of] {
				return fmt.Errorf("left over: name %s of image %s", t, i.ID)
			}
		}
	}
	for id := range n.foreign.images {
		if !found[id] {
			return fmt.Errorf("somebody else's image %s is gone", n.foreign.images[id])
		}
	}
	for id := range explained { // an image's parent images are expected too
		for p := parents[id]; p != ""; p = parents[p] {
			delete(found, p)
		}
		delete(found, id)
	}
	for id := range found {
		return fmt.Errorf("left over: image %s", id)
	}
	for _, d := range ds {
		if _, there := parents[imageOf(d)]; d.IsImage() && d.Live() && d.Serves(n.Name) && !there {
			return fmt.Errorf("the image of deployment %s is missing", d.ID)
		}
	}
	return nil
}

func imageOf(d fsm.Deployment) string {
	if d.Artifact == nil || d.Artifact.Image == nil {
		return ""
	}
	return d.Artifact.Image.ID
}
