package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newSecrets(a *cli.App) *cobra.Command {
	return cli.Group("secrets", "Manage the key that encrypts secrets", nil, newSecretsRotate(a))
}

type secretsRotateCmd struct {
	app *cli.App
	yes bool
}

func newSecretsRotate(a *cli.App) *cobra.Command {
	s := &secretsRotateCmd{app: a}
	c := &cobra.Command{
		Use: "rotate", Short: "Generate a new key and re-encrypt all secrets", Args: cobra.NoArgs,
		Long: `Generates a new key, distributes it to the nodes and re-encrypts every environment variable, credential and webhook secret. Running
containers are not affected. If the command is interrupted, run it again.`,
		RunE: func(c *cobra.Command, _ []string) error { return s.run(c.Context()) },
	}
	c.Flags().BoolVar(&s.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (s *secretsRotateCmd) run(ctx context.Context) error {
	c, err := s.app.Client()
	if err != nil {
		return err
	}
	s.app.Say("+ generate a new key\n~ encrypt all stored values with it")
	if err := s.app.Confirm(s.yes, "Rotate the encryption key?"); err != nil {
		return err
	}
	done, err := c.RotateSecrets(ctx)
	if err != nil {
		return err
	}
	if s.app.JSON {
		return s.app.PrintJSON(done)
	}
	s.app.Say("key %s is in use; %s encrypted with it", done.Key, cli.Count(done.Resealed, "value is", "values are"))
	return nil
}
