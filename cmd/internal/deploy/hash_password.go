package deploy

import (
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	passwords "kontiki/internal/auth"
	"kontiki/internal/ingress/rules"
)

type hashPasswordCmd struct{ app *cli.App }

func newHashPassword(a *cli.App) *cobra.Command {
	k := &hashPasswordCmd{app: a}
	return &cobra.Command{
		Use: "hash-password", Short: "Hash a password for access.users in kontiki.yaml", Args: cobra.NoArgs,
		Long: `Prints the bcrypt hash of a password, for access.users in kontiki.yaml. It does not contact the cluster.

The password is read from a terminal prompt or standard input. It cannot be passed as an argument, because other users of the machine could
see it.`,
		Example: "  kontiki hash-password < password",
		RunE:    func(*cobra.Command, []string) error { return k.run() },
	}
}

func (k *hashPasswordCmd) run() error {
	password, err := k.app.Secret("", "password", false)
	if err != nil {
		return err
	}
	hash, err := rules.HashPassword(password)
	if err != nil {
		return cli.ConfigError(err)
	}
	if passwords.Guessable("", password) {
		k.app.Say("warning: this password is easy to guess; use several unrelated words")
	}
	if k.app.JSON {
		return k.app.PrintJSON(map[string]string{"hash": hash})
	}
	_, err = fmt.Fprintln(k.app.Out, hash)
	return err
}
