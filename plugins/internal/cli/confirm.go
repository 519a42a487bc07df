package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
)

// Confirmer asks the user to confirm changes.
type Confirmer struct {
	In       io.Reader
	Out      io.Writer // standard error, because standard output is for results
	Terminal bool      // whether In is a terminal
	Yes      bool      // --yes: skip all questions
}

// Confirm asks a yes-or-no question, and returns an error if the answer is no. Without a terminal, it fails, and fix
// says which flag answers the question in advance.
func (c *Confirmer) Confirm(ctx context.Context, question, fix string) error {
	if c.Yes {
		return nil
	}
	if !c.Terminal {
		return Refuse("can't ask for confirmation without a terminal: %s", fix)
	}
	yes, err := c.Ask(ctx, question)
	if err != nil {
		return err
	}
	if !yes {
		return Refuse("canceled: you didn't confirm")
	}
	return nil
}

// ConfirmName asks the user to type a name, even with --yes. It returns an error if the answer is different. Without a
// terminal, it fails, and fix says which flag answers the question in advance.
func (c *Confirmer) ConfirmName(ctx context.Context, question, name, fix string) error {
	if !c.Terminal {
		return Refuse("can't ask for the name %s without a terminal: %s", name, fix)
	}
	answer, err := c.read(ctx, question)
	if err == nil && answer != name {
		err = Refuse("canceled: you didn't confirm")
	}
	return err
}

// Ask asks a yes-or-no question, even with --yes. Every answer except y and yes means no.
func (c *Confirmer) Ask(ctx context.Context, question string) (bool, error) {
	answer, err := c.read(ctx, question+" [y/N]")
	answer = strings.ToLower(answer)
	return answer == "y" || answer == "yes", err
}

// read prints a question and returns the answer. At the end of the input, the answer is empty.
func (c *Confirmer) read(ctx context.Context, question string) (string, error) {
	fmt.Fprint(c.Out, question+" ")
	answers := make(chan string, 1)
	go func() { // a read from a terminal can't be canceled, but the process ends soon after ctx
		line, _ := bufio.NewReader(c.In).ReadString('\n') // without an answer, it's empty
		answers <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case answer := <-answers:
		return answer, nil
	}
}
