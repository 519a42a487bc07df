package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/cli-runtime/pkg/printers"

	"github.com/kubectl-ha/kubectl-ha/pkg/report"
)

// PrintObject writes a pointer to a struct with apiVersion and kind, like kubectl does with -o json and -o yaml.
func PrintObject(out io.Writer, format string, object any) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(object)
	if err != nil {
		return fmt.Errorf("printing the result as %s: %w", format, err)
	}
	var printer printers.ResourcePrinter = &printers.JSONPrinter{}
	if format == "yaml" {
		printer = &printers.YAMLPrinter{}
	}
	filterTexts(out, fields)
	return printer.PrintObj(&unstructured.Unstructured{Object: fields}, report.Unfiltered(out))
}

// filterTexts filters each text in a value. Filtering the encoded object instead could break its syntax.
func filterTexts(out io.Writer, value any) any {
	switch value := value.(type) {
	case string:
		return report.Message(out, value)
	case map[string]any:
		for name, field := range value {
			value[name] = filterTexts(out, field)
		}
	case []any:
		for i, item := range value {
			value[i] = filterTexts(out, item)
		}
	}
	return value
}

// PrintJSON writes any value as indented JSON.
func PrintJSON(out io.Writer, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // the IDs of etcd's members need 64 bits
	var fields any
	if err := decoder.Decode(&fields); err != nil {
		return err
	}
	encoder := json.NewEncoder(report.Unfiltered(out))
	encoder.SetIndent("", "  ")
	return encoder.Encode(filterTexts(out, fields))
}
