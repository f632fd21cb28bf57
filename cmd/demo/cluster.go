package demo

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// startCluster creates a cluster on the first node and joins the other two.
func (s *demoRun) startCluster(ctx context.Context) error {
	for i := range s.versions {
		e, err := newVersion(s.dir, []string{"first", "second"}[i])
		if err != nil {
			return err
		}
		s.versions[i] = e
	}
	for i := range firstNodes {
		p, err := newProcess(s.dir, fmt.Sprintf("n%d", i+1), s.cfg.Engine)
		if err != nil {
			return err
		}
		p.postgres = s.postgres.dsn
		s.nodes = append(s.nodes, p)
		if i == 0 {
			err = s.initFirst(ctx, p)
		} else {
			err = s.joinNext(ctx, p)
		}
		if err != nil {
			return err
		}
		s.progress("node %s runs as process %d: API %s, ingress %s", p.name, p.cmd.Process.Pid, p.api, p.ingress)
	}
	return s.awaitVoters(ctx)
}

// awaitVoters waits until every node is a voter.
func (s *demoRun) awaitVoters(ctx context.Context) error {
	c, err := s.client(s.nodes...)
	if err != nil {
		return err
	}
	return client.Await(ctx, fmt.Sprintf("%d voting nodes", len(s.nodes)), func(ctx context.Context) (bool, error) {
		status, err := c.Status(ctx)
		voters := 0
		for _, p := range status.Peers {
			if p.Role != api.RoleLearner && p.State == fsm.NodeReady {
				voters++
			}
		}
		if err != nil || voters != len(s.nodes) {
			return false, err
		}
		s.progress("cluster %s: %d voting nodes, leader %s in term %d", status.ID, voters, status.Leader, status.Term)
		return true, nil
	})
}

func (s *demoRun) initFirst(ctx context.Context, p *process) error {
	out, err := p.run(ctx, "", append([]string{"init", "--json", "--no-context"}, p.addressFlags()...)...)
	if err != nil {
		return err
	}
	var made struct{ Token, Fingerprint string }
	if err := json.Unmarshal(out, &made); err != nil {
		return fmt.Errorf("failed to parse the output of init: %w", err)
	}
	s.token, s.ca = made.Token, made.Fingerprint
	return s.startNode(ctx, p)
}

func (s *demoRun) joinNext(ctx context.Context, p *process) error {
	c, err := s.client(s.nodes[0])
	if err != nil {
		return err
	}
	token, err := c.CreateJoinToken(ctx, 0)
	if err != nil {
		return fmt.Errorf("failed to create join token: %w", err)
	}
	args := append([]string{"join", "--token-file", "-"}, p.addressFlags()...)
	if _, err := p.run(ctx, token.Token, append(args, "https://"+s.nodes[0].api)...); err != nil {
		return err
	}
	return s.startNode(ctx, p)
}

// startNode starts a node's process and waits until it is ready.
func (s *demoRun) startNode(ctx context.Context, p *process) error {
	c, err := s.client(p)
	if err != nil {
		return err
	}
	if err := p.start(); err != nil {
		return err
	}
	return p.ready(ctx, c)
}

// leader waits for any election to end, and returns the leader's process, the followers and the term.
func (s *demoRun) leader(ctx context.Context) (leader *process, followers []*process, term uint64, err error) {
	c, err := s.client(s.nodes...)
	if err != nil {
		return nil, nil, 0, err
	}
	var status api.ClusterStatus
	err = client.Await(ctx, "a leader", func(ctx context.Context) (bool, error) {
		status, err = c.Status(ctx)
		return err == nil && status.Leader != "", err
	})
	if err != nil {
		return nil, nil, 0, err
	}
	for _, p := range s.nodes {
		if p.name == status.Leader {
			leader = p
		} else {
			followers = append(followers, p)
		}
	}
	if leader == nil {
		return nil, nil, 0, errors.New("the cluster has no leader")
	}
	return leader, followers, status.Term, nil
}

// upload deploys a version through a node.
func (s *demoRun) upload(ctx context.Context, through *process, e version) (fsm.Deployment, error) {
	c, err := s.client(through)
	if err != nil {
		return fsm.Deployment{}, err
	}
	archive, err := e.pack(ctx)
	if err != nil {
		return fsm.Deployment{}, err
	}
	defer archive.Close()
	how := client.How{Create: true, Label: e.name, Replicas: firstNodes}
	made, err := c.Deploy(ctx, client.DeployRequest{Project: siteProject, Archive: archive, How: how})
	if err != nil {
		return made, fmt.Errorf("failed to deploy the %s version of the site: %w", e.name, err)
	}
	s.progress("uploaded the %s version of the site (%d files) through node %s, which is not the leader: deployment %s", e.name, len(e.files), through.name, made.ID)
	return made, nil
}

// follow calls seen with each event of a deployment until it ends, and returns an error unless it went live.
func (s *demoRun) follow(ctx context.Context, c *client.Client, id string, seen func(api.Event)) (fsm.Deployment, error) {
	err := c.Follow(ctx, id, 0, func(e api.Event) error { seen(e); return nil })
	if err != nil {
		return fsm.Deployment{}, fmt.Errorf("failed to follow deployment %s: %w", id, err)
	}
	d, err := c.Deployment(ctx, id)
	if err == nil && d.Status != fsm.StatusActive {
		err = fmt.Errorf("deployment %s ended with status %s: %s", id, d.Status, cmp.Or(d.Failure, &fsm.Failure{}).Message)
	}
	return d, err
}

// deployFirst deploys the first version and starts the probe.
func (s *demoRun) deployFirst(ctx context.Context) error {
	_, followers, _, err := s.leader(ctx)
	if err != nil {
		return err
	}
	made, err := s.upload(ctx, followers[0], s.versions[0])
	if err != nil {
		return err
	}
	c, err := s.client(followers[0])
	if err != nil {
		return err
	}
	if _, err := s.follow(ctx, c, made.ID, func(api.Event) {}); err != nil {
		return err
	}
	plan, err := c.Plan(ctx, siteProject, client.PlanRequest{})
	if err != nil {
		return err
	}
	s.probe = newProbe(plan.Host, s.nodes, s.versions)
	for _, n := range s.nodes {
		if err := s.awaitServing(ctx, n, s.versions[0]); err != nil {
			return err
		}
	}
	s.probe.start()
	s.progress("the site is live on all nodes; sending about %d requests/s from now on", int(probeWorkers/probePause.Seconds()))
	return nil
}

// awaitServing waits until a node serves a version's home page from its own copy.
func (s *demoRun) awaitServing(ctx context.Context, n *process, e version) error {
	return client.Await(ctx, fmt.Sprintf("node %s to serve the %s version", n.name, e.name), func(context.Context) (bool, error) {
		a, err := s.probe.get(n.ingress, "/")
		return err == nil && a.by == n.name && bytes.Equal(a.body, e.pages["/"]), err
	})
}

// redeploy deploys the second version, kills the leader partway through and waits for the deployment to finish.
func (s *demoRun) redeploy(ctx context.Context) error {
	_, followers, _, err := s.leader(ctx)
	if err != nil {
		return err
	}
	// Let the probe run for a moment, so that the results include traffic from before the leader is killed.
	if err := client.Await(ctx, "the first responses", func(context.Context) (bool, error) { return s.probe.sent.Load() >= 300, nil }); err != nil {
		return err
	}
	made, err := s.upload(ctx, followers[0], s.versions[1])
	if err != nil {
		return err
	}
	s.result.deployment = made.ID
	c, err := s.client(s.nodes...)
	if err != nil {
		return err
	}
	var failover error
	_, err = s.follow(ctx, c, made.ID, func(e api.Event) {
		if s.result.leader == nil && inSlowPhase(e) {
			failover = s.killLeader(ctx, e.Phase)
		}
	})
	if err = cmp.Or(failover, err); err == nil && s.result.leader == nil {
		err = errors.New("the deployment finished before the leader could be killed")
	}
	return err
}

// inSlowPhase reports whether a deployment is running one of its slow phases.
func inSlowPhase(e api.Event) bool {
	return e.Status == fsm.StatusRunning && (e.Phase == fsm.PhaseBuilding || e.Phase == fsm.PhaseCopyingFiles)
}

// killLeader kills the leader and measures the time until the other nodes acknowledge a write.
func (s *demoRun) killLeader(ctx context.Context, phase fsm.Phase) error {
	leader, others, term, err := s.leader(ctx)
	if err != nil {
		return err
	}
	survivors, err := s.client(others...)
	if err != nil {
		return err
	}
	at := time.Now()
	if err := leader.kill(); err != nil {
		return err
	}
	s.result.leader, s.result.term = leader, term
	s.result.killedIn = phase
	s.progress("killing the leader %s (SIGKILL) during deployment phase %s", leader.name, phase)
	_, err = survivors.UpdateProject(ctx, siteProject, api.ProjectUpdate{Metadata: map[string]string{"demo": "failover"}})
	if err != nil {
		return fmt.Errorf("failed to write to the cluster after killing the leader: %w", err)
	}
	s.result.failover = time.Since(at)
	status, err := survivors.Status(ctx)
	if err != nil {
		return err
	}
	s.progress("%s is the leader in term %d; a write was acknowledged %.2f s after the kill", status.Leader, status.Term, s.result.failover.Seconds())
	return nil
}

// restartKilled restarts the killed node and waits for it to catch up.
func (s *demoRun) restartKilled(ctx context.Context) error {
	s.progress("deployment %s is live; restarting %s", s.result.deployment, s.result.leader.name)
	at := time.Now()
	if err := s.startNode(ctx, s.result.leader); err != nil {
		return err
	}
	own, err := s.client(s.result.leader)
	if err != nil {
		return err
	}
	status, err := own.Status(ctx)
	if err != nil {
		return err
	}
	s.progress("node %s has restarted and applied %d of %d Raft log entries", s.result.leader.name, status.Applied, status.Commit)
	if err := s.awaitServing(ctx, s.result.leader, s.versions[1]); err != nil {
		return err
	}
	s.result.catchUp = time.Since(at)
	s.progress("node %s serves the second version of the site from its own disk, %.2f s after it restarted", s.result.leader.name, s.result.catchUp.Seconds())
	return nil
}
