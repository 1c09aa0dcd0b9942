"""The dashboard: pages in a browser that show clusters, and carry out plans that were approved
there.

server.py answers requests, logins_and_sessions.py decides who may ask, clusters.py keeps looking at
each cluster, history.py stores what it has seen, verdict_wording.py judges it, actions.py names
what can be planned, and pages/ has a file for each page. The server writes all HTML. The only
script, files/page.js, updates the parts of a page that have changed, and shows the values of
charts.
"""
