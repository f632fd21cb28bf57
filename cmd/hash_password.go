package cmd

import (
	"fmt"

	"github.com/spf13/cobra"

	passwords "kontiki/internal/auth"
	"kontiki/internal/ingress/rules"
)

type hashPasswordCmd struct{ app *app }

func newHashPassword(a *app) *cobra.Command {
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
	password, err := k.app.secret("", "password", false)
	if err != nil {
		return err
	}
	hash, err := rules.HashPassword(password)
	if err != nil {
		return configError(err)
	}
	if passwords.Guessable("", password) {
		k.app.say("warning: this password is easy to guess; use several unrelated words")
	}
	if k.app.json {
		return k.app.printJSON(map[string]string{"hash": hash})
	}
	_, err = fmt.Fprintln(k.app.Out, hash)
	return err
}
