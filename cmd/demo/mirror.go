package demo

import (
	"context"
	"fmt"
	"strings"

	"kontiki/client"
	"kontiki/internal/mirror/pgserver"
)

const (
	mirrorDatabase = "kontiki"
	mirrorQuery    = "SELECT number, phase, phase_progress, status FROM deployments WHERE project = '" + siteProject + "' ORDER BY number"
)

// postgres is the database that the demo cluster is mirrored to, if PostgreSQL is installed.
type postgres struct {
	server *pgserver.Server // nil if PostgreSQL is not installed
	dsn    string
	rows   string // the final result of mirrorQuery
}

// startMirror starts a private database. The demo continues without a mirror if PostgreSQL is not installed.
func (s *demoRun) startMirror(context.Context) error {
	server, err := pgserver.New(pgserver.Options{})
	if err != nil {
		reason, _, _ := strings.Cut(err.Error(), "\n")
		s.progress("continuing without a mirror: PostgreSQL is not installed (%s)", reason)
		return nil
	}
	s.postgres.server = server
	if s.postgres.dsn, err = server.Create(mirrorDatabase); err != nil {
		return err
	}
	s.progress("started PostgreSQL (PID %d, socket in %s) to mirror the cluster state", server.Pid(), server.Dir())
	return nil
}

// checkMirror waits until the mirror and the cluster agree on the site's deployments, despite the leader change.
func (s *demoRun) checkMirror(ctx context.Context) error {
	if s.postgres.server == nil {
		return nil
	}
	c, err := s.client(s.nodes...)
	if err != nil {
		return err
	}
	err = client.Await(ctx, "the mirror and the cluster to agree on "+siteProject, func(ctx context.Context) (bool, error) {
		want, err := phasesOf(ctx, c)
		if err != nil {
			return false, err
		}
		got, err := s.postgres.server.Query(mirrorDatabase, mirrorQuery)
		s.postgres.rows = got
		return err == nil && got == want, fmt.Errorf("the SQL query returned %q, but the cluster returned %q: %v", got, want, err)
	})
	if err != nil {
		return err
	}
	s.progress("the mirror matches the cluster: %s", mirrorQuery)
	for row := range strings.SplitSeq(s.postgres.rows, "\n") {
		s.progress("  %s", strings.ReplaceAll(row, "|", " | "))
	}
	return nil
}

// phasesOf returns the cluster's equivalent of mirrorQuery, formatted like the output of psql.
func phasesOf(ctx context.Context, c *client.Client) (string, error) {
	var rows []string
	for d, err := range c.Every(ctx, client.Filter{Project: siteProject}) {
		if err != nil {
			return "", err
		}
		rows = append([]string{fmt.Sprintf("%d|%s|%d|%s", d.Number, d.Phase, d.PhaseProgress, d.Status)}, rows...)
	}
	return strings.Join(rows, "\n"), nil
}

// end stops the database and removes its files.
func (p *postgres) end() error {
	if p.server == nil {
		return nil
	}
	return p.server.Close()
}

// cleanupCommands returns the shell commands that stop a database that was left running.
func (p *postgres) cleanupCommands() string {
	if p.server == nil {
		return ""
	}
	return fmt.Sprintf("kill -INT %d; sleep 1; rm -r %s; ", p.server.Pid(), p.server.Dir())
}

// hint returns a psql command that queries a database that was left running.
func (p *postgres) hint() string {
	if p.server == nil {
		return ""
	}
	return fmt.Sprintf("  psql '%s' -c 'SELECT * FROM v_active'\n", p.dsn)
}
