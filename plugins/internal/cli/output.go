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
	filterTexts(fields, func(text string) string { return report.Message(out, text) })
	return printer.PrintObj(&unstructured.Unstructured{Object: fields}, report.Unfiltered(out))
}

// filterTexts filters each text in a value. Filtering the encoded object instead could break its syntax.
func filterTexts(value any, filter func(string) string) any {
	switch value := value.(type) {
	case string:
		return filter(value)
	case map[string]any:
		for name, field := range value {
			value[name] = filterTexts(field, filter)
		}
	case []any:
		for i, item := range value {
			value[i] = filterTexts(item, filter)
		}
	}
	return value
}

// PrintJSON writes any value as indented JSON. It's for observed data, so commands in it keep their spelling.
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
	filtered := filterTexts(fields, func(text string) string { return report.Data(out, text) })
	return encoder.Encode(filtered)
}
