package harness

import (
	"bytes"
	"context"
	"os"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// Change holds overrides for a test deployment. The zero value changes nothing.
type Change struct {
	Project   string // overrides the workload's project
	Unhealthy bool   // its health check never passes
	Preview   bool
	Volumes   []fsm.Volume // volumes make the deployment exclusive
	Release   []string     // the release command
}

func (b *Testbed) projectOf(c Change) string {
	if c.Project != "" {
		return c.Project
	}
	return b.Project
}

// spec returns the common spec for container deployments. Every node has a replica, so that users are still served when
// a node is down.
func (c Change) spec(version string) api.Spec {
	s := api.Spec{Replicas: AllReplicas(), Health: QuickHealthCheck(), StopGrace: new(fsm.Millis(2000)), Env: map[string]string{"VERSION": version}, Volumes: c.Volumes, Release: c.Release}
	if c.Volumes != nil {
		s.Replicas = new(fsm.Replicas(1))
	}
	if c.Unhealthy {
		s.Command = []string{"crash", "7", "this version never works"}
	}
	return s
}

// Site returns the common spec for site deployments.
func (c Change) Site() api.Spec {
	if !c.Unhealthy {
		return api.Spec{}
	}
	return api.Spec{Health: &api.HealthSpec{Path: new("/absent.html"), Retries: new(1)}}
}

// uploadSite uploads the files of a site.
func uploadSite(t *testing.T, b *Testbed, through *Node, version string, c Change) *PendingDeployment {
	t.Helper()
	return b.upload(t, through, SiteWith(t, version, b.large), api.Deploy{Label: version, Spec: c.Site()}, c)
}

// UploadDockerfile uploads a folder with a Dockerfile.
func UploadDockerfile(t *testing.T, b *Testbed, through *Node, version string, c Change) *PendingDeployment {
	t.Helper()
	return b.upload(t, through, Dockerfile(t, version), api.Deploy{Label: version, Spec: c.spec(version), Complete: true}, c)
}

func (b *Testbed) upload(t *testing.T, through *Node, archive []byte, in api.Deploy, c Change) *PendingDeployment {
	t.Helper()
	in.Create, in.Preview = true, c.Preview
	project := b.projectOf(c)
	return b.Request(t, through, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
		return cl.DeployUpload(ctx, client.Upload{Project: project, Archive: bytes.NewReader(archive), Deploy: in})
	})
}

func (b *Testbed) deploySource(t *testing.T, through *Node, in api.Deploy, c Change) *PendingDeployment {
	t.Helper()
	in.Create, in.Preview, in.Complete = true, c.Preview, true
	project := b.projectOf(c)
	return b.Request(t, through, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
		return cl.DeploySource(ctx, project, in)
	})
}

// GitSite commits the files of a site and deploys the branch.
func GitSite(r *Repository) Deployer {
	return func(t *testing.T, b *Testbed, through *Node, version string, c Change) *PendingDeployment {
		t.Helper()
		r.Commit(map[string]string{"index.html": version, "pages/about.html": "about " + version})
		return b.deploySource(t, through, api.Deploy{Label: version, Git: &fsm.Git{URL: r.Dir, Ref: "main"}, Spec: c.Site()}, c)
	}
}

// GitDockerfile commits a folder with a Dockerfile and deploys the branch.
func GitDockerfile(r *Repository) Deployer {
	return func(t *testing.T, b *Testbed, through *Node, version string, c Change) *PendingDeployment {
		t.Helper()
		program, err := os.ReadFile(dockertest.App(t))
		if err != nil {
			t.Fatal(err)
		}
		r.Commit(map[string]string{"app": string(program),
			"Dockerfile": "FROM scratch\nCOPY app /app\nENV VERSION=" + version + "\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"})
		return b.deploySource(t, through, api.Deploy{Label: version, Git: &fsm.Git{URL: r.Dir, Ref: "main"}, Spec: c.spec(version)}, c)
	}
}

// EngineImage deploys an image that only the first node's engine has.
func EngineImage(owner *testing.T) Deployer {
	return func(t *testing.T, b *Testbed, through *Node, version string, c Change) *PendingDeployment {
		t.Helper()
		tag := "kontiki-systemtest/app:" + version
		id := dockertest.Load(owner, b.Nodes[0].EngineHost, dockertest.Image{Tag: tag, Env: []string{"IMAGE=" + version}, Ports: []string{"8080/tcp"}})
		b.Nodes[0].foreign.images[id] = tag
		return b.deploySource(t, through, api.Deploy{Label: version, Image: &fsm.Image{Reference: tag}, Spec: c.spec(version)}, c)
	}
}

// RegistryImage pushes an image to a registry and deploys its name.
func RegistryImage(r *dockertest.Registry) Deployer {
	return func(t *testing.T, b *Testbed, through *Node, version string, c Change) *PendingDeployment {
		t.Helper()
		r.Push(t, "team/app", version, dockertest.Image{Env: []string{"IMAGE=" + version}, Ports: []string{"8080/tcp"}})
		return b.deploySource(t, through, api.Deploy{Label: version, Image: &fsm.Image{Reference: r.Host + "/team/app:" + version}, Spec: c.spec(version)}, c)
	}
}
