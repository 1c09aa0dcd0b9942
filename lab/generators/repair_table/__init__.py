"""An abstract cluster, on which the rule table of `repair` is checked in every state."""
