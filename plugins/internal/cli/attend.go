package cli

import (
	"context"
	"fmt"

	"github.com/kubectl-ha/kubectl-ha/pkg/host"
	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

// Attend lets a connector ask the user whether to trust an unknown host key, and for the passphrase of a private key.
// Without a terminal, it does nothing. pause runs each prompt while progress output is paused.
func (c *Confirmer) Attend(connector *host.Connector, pause func(prompt func() error) error) {
	if !c.Terminal {
		return
	}
	connector.Confirm = func(ctx context.Context, key host.UnknownKey) (yes bool, err error) {
		question := fmt.Sprintf("The host key of %s is unknown: %s %s. Trust it?",
			key.Host, key.KeyType, key.Fingerprint)
		err = pause(func() (err error) {
			yes, err = c.Ask(ctx, question)
			return err
		})
		return yes, err
	}
	connector.Passphrase = func(ctx context.Context, keyPath string) (passphrase []byte, err error) {
		err = pause(func() (err error) {
			fmt.Fprintf(c.Out, "Enter passphrase for key '%s': ", keyPath)
			passphrase, err = report.ReadSecret(ctx, c.In)
			fmt.Fprintln(c.Out) // the terminal didn't echo the user's Enter
			return err
		})
		return passphrase, err
	}
}
