package shell

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// checkFormat returns an error if a format doesn't use all its arguments as %s, or has one inside quotes.
func checkFormat(format string, arguments int) error {
	const mark = '\x00'
	args := make([]any, arguments)
	for i := range args {
		args[i] = fmt.Sprintf("%c%d%c", mark, i, mark)
	}
	text := fmt.Sprintf(format, args...)
	if strings.Contains(text, "%!") {
		return errors.New("it has a verb other than %s, or the wrong number of arguments")
	}
	for i, arg := range args {
		if !strings.Contains(text, arg.(string)) {
			return fmt.Errorf("it doesn't use argument %d", i+1)
		}
	}
	var quote byte
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == mark && quote != 0:
			return errors.New("it has an argument inside quotes")
		case c == '\\' && quote != '\'':
			i++
		case c == quote:
			quote = 0
		case quote == 0 && strings.IndexByte("'\"`", c) >= 0:
			quote = c
		}
	}
	return nil
}

func TestCheckFormat(t *testing.T) {
	for format, valid := range map[string]bool{
		`cat %s`: true, `printf '%%s' "it's" \' %[1]s %[1]s`: true,
		`cat "%s"`: false, `cat '%s'`: false, "echo `cat %s`": false, `cat "\"%s"`: false,
		`cat`: false, `cat %s %s`: false, `cat %d`: false, `cat %s ${a%/*}`: false,
	} {
		if err := checkFormat(format, 1); (err == nil) != valid {
			t.Errorf("%s: got %v", format, err)
		}
	}
}

// constantText returns the value of a constant expression. It's "name" for a constant from another file.
func constantText(expression ast.Expr, constants map[string]ast.Expr) string {
	switch e := expression.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.BinaryExpr:
		return constantText(e.X, constants) + constantText(e.Y, constants)
	case *ast.Ident:
		return constantText(constants[e.Name], constants)
	}
	return "name"
}

func TestAllFormatsAreValid(t *testing.T) {
	files, calls := token.NewFileSet(), 0
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		constants := map[string]ast.Expr{}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
				constants[spec.Names[0].Name] = spec.Values[0]
			}
		}
		for node := range ast.Preorder(file) {
			call, ok := node.(*ast.CallExpr)
			if !ok {
				continue
			}
			if f, ok := call.Fun.(*ast.SelectorExpr); ok && fmt.Sprint(f.X) == "shell" && f.Sel.Name == "Format" {
				calls++
				if err := checkFormat(constantText(call.Args[0], constants), len(call.Args)-1); err != nil {
					t.Errorf("%s: invalid format: %v", files.Position(call.Pos()), err)
				}
			}
		}
		return nil
	})
	if err != nil || calls == 0 {
		t.Fatalf("found %d calls of Format: %v", calls, err)
	}
}
