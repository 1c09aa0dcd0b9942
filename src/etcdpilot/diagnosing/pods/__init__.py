"""The rules for members in the pods of a StatefulSet."""
