package systemtest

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

// change holds overrides for a test deployment. The zero value changes nothing.
type change struct {
	project   string // overrides the workload's project
	unhealthy bool   // its health check never passes
	preview   bool
	volumes   []fsm.Volume // volumes make the deployment exclusive
	release   []string     // the release command
}

func (b *testbed) projectOf(c change) string {
	if c.project != "" {
		return c.project
	}
	return b.project
}

// spec returns the common spec for container deployments. Every node has a replica, so that users are still served when
// a node is down.
func (c change) spec(version string) api.Spec {
	s := api.Spec{Replicas: everywhere(), Health: quick(), StopGrace: ptr(fsm.Millis(2000)), Env: map[string]string{"VERSION": version}, Volumes: c.volumes, Release: c.release}
	if c.volumes != nil {
		s.Replicas = ptr(fsm.Replicas(1))
	}
	if c.unhealthy {
		s.Command = []string{"crash", "7", "this version never works"}
	}
	return s
}

// site returns the common spec for site deployments.
func (c change) site() api.Spec {
	if !c.unhealthy {
		return api.Spec{}
	}
	return api.Spec{Health: &api.HealthSpec{Path: ptr("/absent.html"), Retries: ptr(1)}}
}

// uploadSite uploads the files of a site.
func uploadSite(t *testing.T, b *testbed, through *node, version string, c change) *pendingDeployment {
	t.Helper()
	return b.upload(t, through, siteWith(t, version, b.large), api.Deploy{Label: version, Spec: c.site()}, c)
}

// uploadDockerfile uploads a folder with a Dockerfile.
func uploadDockerfile(t *testing.T, b *testbed, through *node, version string, c change) *pendingDeployment {
	t.Helper()
	return b.upload(t, through, dockerfile(t, version), api.Deploy{Label: version, Spec: c.spec(version), Complete: true}, c)
}

func (b *testbed) upload(t *testing.T, through *node, archive []byte, in api.Deploy, c change) *pendingDeployment {
	t.Helper()
	in.Create, in.Preview = true, c.preview
	project := b.projectOf(c)
	return b.request(t, through, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
		return cl.DeployUpload(ctx, client.Upload{Project: project, Archive: bytes.NewReader(archive), Deploy: in})
	})
}

func (b *testbed) deploySource(t *testing.T, through *node, in api.Deploy, c change) *pendingDeployment {
	t.Helper()
	in.Create, in.Preview, in.Complete = true, c.preview, true
	project := b.projectOf(c)
	return b.request(t, through, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
		return cl.DeploySource(ctx, project, in)
	})
}

// gitSite commits the files of a site and deploys the branch.
func gitSite(r *repository) deployer {
	return func(t *testing.T, b *testbed, through *node, version string, c change) *pendingDeployment {
		t.Helper()
		r.commit(map[string]string{"index.html": version, "pages/about.html": "about " + version})
		return b.deploySource(t, through, api.Deploy{Label: version, Git: &fsm.Git{URL: r.dir, Ref: "main"}, Spec: c.site()}, c)
	}
}

// gitDockerfile commits a folder with a Dockerfile and deploys the branch.
func gitDockerfile(r *repository) deployer {
	return func(t *testing.T, b *testbed, through *node, version string, c change) *pendingDeployment {
		t.Helper()
		program, err := os.ReadFile(dockertest.App(t))
		if err != nil {
			t.Fatal(err)
		}
		r.commit(map[string]string{"app": string(program),
			"Dockerfile": "FROM scratch\nCOPY app /app\nENV VERSION=" + version + "\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"})
		return b.deploySource(t, through, api.Deploy{Label: version, Git: &fsm.Git{URL: r.dir, Ref: "main"}, Spec: c.spec(version)}, c)
	}
}

// engineImage deploys an image that only the first node's engine has.
func engineImage(owner *testing.T) deployer {
	return func(t *testing.T, b *testbed, through *node, version string, c change) *pendingDeployment {
		t.Helper()
		tag := "kontiki-systemtest/app:" + version
		id := dockertest.Load(owner, b.nodes[0].engineHost, dockertest.Image{Tag: tag, Env: []string{"IMAGE=" + version}, Ports: []string{"8080/tcp"}})
		b.nodes[0].foreign.images[id] = tag
		return b.deploySource(t, through, api.Deploy{Label: version, Image: &fsm.Image{Reference: tag}, Spec: c.spec(version)}, c)
	}
}

// registryImage pushes an image to a registry and deploys its name.
func registryImage(r *dockertest.Registry) deployer {
	return func(t *testing.T, b *testbed, through *node, version string, c change) *pendingDeployment {
		t.Helper()
		r.Push(t, "team/app", version, dockertest.Image{Env: []string{"IMAGE=" + version}, Ports: []string{"8080/tcp"}})
		return b.deploySource(t, through, api.Deploy{Label: version, Image: &fsm.Image{Reference: r.Host + "/team/app:" + version}, Spec: c.spec(version)}, c)
	}
}
