// Command deploy shows how to use the Go client: it uploads a directory, follows the deployment, and prints the project's health.
//
//	export KONTIKI_SERVER=http://127.0.0.1:7400
//	export KONTIKI_TOKEN=$(kontiki token create example --role deployer)
//	go run ./examples/deploy hello ./public
//
// For a node on another machine, use https and set KONTIKI_CA to a copy of tls/ca.crt from a node's data directory.
package main

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/signal"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: deploy PROJECT DIRECTORY")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		// Errors from the client have a stable code, and often a hint.
		if e, ok := errors.AsType[*errs.Error](err); ok {
			fmt.Fprintf(os.Stderr, "code: %s\nhint: %s\n", e.Code, e.Hint)
		}
		os.Exit(1)
	}
}

func run(project, dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	c, err := connect()
	if err != nil {
		return err
	}
	defer c.Close()

	// This example uploads every file and keeps the archive in memory. Any io.ReadSeeker works, such as an *os.File.
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(w.AddFS(os.DirFS(dir)), w.Close()); err != nil {
		return fmt.Errorf("archive %s: %w", dir, err)
	}
	d, err := c.DeployUpload(ctx, client.Upload{Project: project, Archive: bytes.NewReader(archive.Bytes()), Deploy: api.Deploy{Create: true}})
	if err != nil {
		return err
	}

	// Follow returns when the deployment has finished. It reconnects if the connection breaks.
	err = c.Follow(ctx, d.ID, 0, func(e api.Event) error {
		switch {
		case e.Type == api.EventLine:
			fmt.Printf("%3d%% %s\n", e.Event.Progress, e.Event.Message)
		case e.Type == api.EventEnd && e.Failure != nil:
			return fmt.Errorf("deployment #%d failed: %s", d.Number, e.Failure.Message)
		case e.Type == api.EventEnd && e.Status != fsm.StatusActive:
			return fmt.Errorf("deployment #%d ended with status %q", d.Number, e.Status)
		}
		return nil
	})
	if err != nil {
		return err
	}
	p, err := c.Project(ctx, project)
	if err != nil {
		return err
	}
	fmt.Printf("Deployed #%d. Project %s is %s.\n", d.Number, p.Name, p.Health.Status)
	return nil
}

// connect creates a client from the environment. With several addresses, a client fails over between them.
func connect() (*client.Client, error) {
	cfg := client.Config{Addresses: []string{os.Getenv("KONTIKI_SERVER")}, Token: os.Getenv("KONTIKI_TOKEN")}
	if file := os.Getenv("KONTIKI_CA"); file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		cfg.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		if !cfg.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s contains no PEM certificate", file)
		}
	}
	return client.New(cfg)
}
