package demo

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// The projects of the container stage.
const (
	builtProject = "galley" // built from a Dockerfile
	imageProject = "ferry"  // deployed from the resulting image
)

// containerStage is the state of the container stage. It is empty without a Docker engine.
type containerStage struct {
	node  *process // the node with the Docker engine
	page  version  // what the containers serve
	probe *probe   // requests imageProject through every node
	built fsm.Deployment
	image []fsm.Deployment // the first deployment, the second, and the rollback
}

// containers joins a node with a Docker engine and runs containers on it, if an engine is available.
func (s *demoRun) containers(ctx context.Context) error {
	if err := s.cfg.Usable(ctx); err != nil {
		s.progress("continuing without containers: %s", errs.From(err).Message)
		return nil
	}
	for _, act := range []func(context.Context) error{s.addPeer, s.buildService, s.deployImage, s.replaceImage, s.rollBack, s.deployCompose} {
		if err := act(ctx); err != nil {
			return err
		}
	}
	return nil
}

// addPeer joins a fourth node to the running cluster.
func (s *demoRun) addPeer(ctx context.Context) error {
	p, err := newProcess(s.dir, fmt.Sprintf("n%d", len(s.nodes)+1), "docker")
	if err != nil {
		return err
	}
	p.postgres = s.postgres.dsn
	s.progress("found a Docker engine: adding node %s, which uses it, to the running cluster", p.name)
	if err := s.joinNext(ctx, p); err != nil {
		return err
	}
	s.nodes, s.containerStage.node = append(s.nodes, p), p
	s.progress("node %s runs as process %d: API %s, ingress %s", p.name, p.cmd.Process.Pid, p.api, p.ingress)
	return s.awaitVoters(ctx)
}

// quickHealth returns a health check that passes as soon as the container listens.
func quickHealth() *api.HealthSpec {
	return &api.HealthSpec{Path: new("/"), Interval: new(fsm.Millis(200))}
}

// buildService uploads a folder with a Dockerfile and follows the deployment until its container serves requests.
func (s *demoRun) buildService(ctx context.Context) error {
	page, err := writeService(filepath.Join(s.dir, "service"))
	if err != nil {
		return err
	}
	s.containerStage.page = page
	_, followers, _, err := s.leader(ctx)
	if err != nil {
		return err
	}
	c, err := s.client(followers[0])
	if err != nil {
		return err
	}
	archive, err := page.pack(ctx)
	if err != nil {
		return err
	}
	defer archive.Close()
	made, err := c.DeployUpload(ctx, client.Upload{Project: builtProject, Archive: archive,
		Deploy: api.Deploy{Create: true, Label: "from a Dockerfile", Complete: true, Spec: api.Spec{Health: quickHealth()}}})
	if err != nil {
		return fmt.Errorf("failed to deploy the Dockerfile: %w", err)
	}
	s.progress("uploaded a folder with a Dockerfile through node %s: project %s, deployment %s", followers[0].name, builtProject, made.ID)
	if s.containerStage.built, err = s.follow(ctx, c, made.ID, func(api.Event) {}); err != nil {
		return err
	}
	s.progress("built on %s: image %.19s…", s.containerStage.node.name, s.containerStage.built.Artifact.Image.ID)
	return s.awaitReachable(ctx, c, s.containerStage.built)
}

// awaitReachable waits until every node's ingress serves the page from the deployment's container.
func (s *demoRun) awaitReachable(ctx context.Context, c *client.Client, d fsm.Deployment) error {
	plan, err := c.Plan(ctx, d.Project, client.PlanRequest{})
	if err != nil {
		return err
	}
	p := newProbe(plan.Host, s.nodes, [2]version{s.containerStage.page, s.containerStage.page})
	defer p.stop()
	for _, n := range s.nodes {
		err := client.Await(ctx, fmt.Sprintf("%s to respond through node %s", d.Project, n.name), func(context.Context) (bool, error) {
			a, err := p.get(n.ingress, "/")
			return err == nil && a.by == s.containerStage.node.name && a.release == d.ID && bytes.Equal(a.body, s.containerStage.page.pages["/"]), err
		})
		if err != nil {
			return err
		}
	}
	s.progress("deployment #%d of project %s runs on node %s and is reachable through each of %d nodes", d.Number, d.Project, s.containerStage.node.name, len(s.nodes))
	return nil
}

// runImage deploys the built image with the given GREETING variable, and waits until it is live.
func (s *demoRun) runImage(ctx context.Context, label, greeting string) error {
	c, err := s.client(s.nodes...)
	if err != nil {
		return err
	}
	made, err := c.DeploySource(ctx, imageProject, api.Deploy{Create: true, Label: label, Complete: true,
		Image: &fsm.Image{Reference: s.containerStage.built.Artifact.Image.ID, Pull: fsm.PullNever},
		Spec:  api.Spec{Health: quickHealth(), Env: map[string]string{"GREETING": greeting}}})
	if err != nil {
		return fmt.Errorf("failed to deploy the image: %w", err)
	}
	s.progress("the image is deployed as project %s, with GREETING=%s: deployment %s", imageProject, greeting, made.ID)
	return s.awaitLive(ctx, c, made)
}

// awaitLive follows a deployment of the image until every node routes to it.
func (s *demoRun) awaitLive(ctx context.Context, c *client.Client, made fsm.Deployment) error {
	end, err := s.follow(ctx, c, made.ID, func(api.Event) {})
	if err != nil {
		return err
	}
	s.containerStage.image = append(s.containerStage.image, end)
	return s.awaitReachable(ctx, c, end)
}

// deployImage deploys the image and starts its probe.
func (s *demoRun) deployImage(ctx context.Context) error {
	if err := s.runImage(ctx, "first", "ahoy"); err != nil {
		return err
	}
	c, err := s.client(s.nodes...)
	if err != nil {
		return err
	}
	plan, err := c.Plan(ctx, imageProject, client.PlanRequest{})
	if err != nil {
		return err
	}
	s.containerStage.probe = newProbe(plan.Host, s.nodes, [2]version{s.containerStage.page, s.containerStage.page})
	s.containerStage.probe.start()
	s.progress("sending requests for %s to all nodes, at the same rate as for the site", imageProject)
	return s.awaitResponses(ctx)
}

// replaceImage redeploys the image with different variables.
func (s *demoRun) replaceImage(ctx context.Context) error {
	if err := s.runImage(ctx, "second", "land-ho"); err != nil {
		return err
	}
	return s.awaitResponses(ctx)
}

// rollBack rolls back to the first deployment of the image.
func (s *demoRun) rollBack(ctx context.Context) error {
	c, err := s.client(s.nodes...)
	if err != nil {
		return err
	}
	made, err := c.Rollback(ctx, imageProject, "")
	if err != nil {
		return fmt.Errorf("failed to roll back: %w", err)
	}
	s.progress("rolling %s back to deployment #%d (new deployment %s)", imageProject, s.containerStage.image[0].Number, made.ID)
	if err := s.awaitLive(ctx, c, made); err != nil {
		return err
	}
	return s.awaitResponses(ctx)
}

// awaitResponses waits until the newest deployment of the image has served some requests, so that it appears in the
// results.
func (s *demoRun) awaitResponses(ctx context.Context) error {
	newest := s.containerStage.image[len(s.containerStage.image)-1]
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return client.Await(ctx, "responses from deployment #"+fmt.Sprint(newest.Number), func(context.Context) (bool, error) {
		return s.containerStage.probe.responsesFrom(newest.ID) >= 100, nil
	})
}

// deployments returns the stage's deployments in their final state.
func (h *containerStage) deployments() []fsm.Deployment {
	if h.node == nil {
		return nil
	}
	return append([]fsm.Deployment{h.built}, h.image...)
}

// problems returns the stage's failed checks.
func (h *containerStage) problems() []string {
	if h.node == nil {
		return nil
	}
	var out []string
	first, back := h.image[0], h.image[2]
	if back.RollbackOf != first.ID || back.Artifact.Image.ID != first.Artifact.Image.ID {
		out = append(out, fmt.Sprintf("the rollback restored %s instead of %s", back.RollbackOf, first.ID))
	}
	return out
}

// rows returns the stage's rows in the results table.
func (h *containerStage) rows() [][]string {
	if h.node == nil {
		return nil
	}
	var responses []string
	for _, d := range h.image {
		responses = append(responses, fmt.Sprintf("%d from #%d", h.probe.responsesFrom(d.ID), d.Number))
	}
	return [][]string{{"containers", strings.Join(responses, ", ") + ", a rollback to #" + fmt.Sprint(h.image[0].Number)}}
}
