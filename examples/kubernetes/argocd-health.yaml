# Tells Argo CD whether an EtcdCluster is healthy. This is a patch for its ConfigMap argocd-cm.
data:
  resource.customizations.health.etcdpilot.invalid_EtcdCluster: |
    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end

    local function holds(name)
      return conditions[name] ~= nil and conditions[name].status == "True"
    end

    local function verdict(health, name)
      local message = conditions[name].message
      if message == nil or message == "" then
        message = conditions[name].reason
      end
      return {status = health, message = message}
    end

    local ready = conditions.Ready
    if ready == nil or ready.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "The operator has not seen this spec yet."}
    end
    if holds("Stalled") then
      return verdict("Degraded", "Stalled")
    end
    if status.observedGeneration ~= obj.metadata.generation then
      return verdict("Progressing", "Ready")
    end
    if status.phase == "Paused" then
      return verdict("Suspended", "Progressing")
    end
    if holds("Progressing") then
      return verdict("Progressing", "Progressing")
    end
    if holds("Degraded") then
      return verdict("Degraded", "Degraded")
    end
    if holds("Ready") then
      return verdict("Healthy", "Ready")
    end
    return verdict("Progressing", "Ready")
