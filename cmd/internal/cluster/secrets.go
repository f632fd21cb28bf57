package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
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
		RunE: a.WithClient(s.run),
	}
	cli.AddYesFlag(c, &s.yes)
	return c
}

func (s *secretsRotateCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	s.app.Say("+ generate a new key\n~ encrypt all stored values with it")
	if err := s.app.Confirm(s.yes, "Rotate the encryption key?"); err != nil {
		return err
	}
	done, err := c.RotateSecrets(ctx)
	if err != nil {
		return err
	}
	return s.app.Result(done, "key %s is in use; %s encrypted with it", done.Key, cli.Count(done.Resealed, "value is", "values are"))
}
