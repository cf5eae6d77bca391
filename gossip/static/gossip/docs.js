// Show the node's OpenAPI document in Swagger UI, without sending requests to any other host.
window.addEventListener("load", () => {
  window.SwaggerUIBundle({
    url: document.getElementById("interface").dataset.schema,
    dom_id: "#interface",
    deepLinking: true,
    // Collapse the list of schemas, because it's three times as long as the list of endpoints.
    defaultModelsExpandDepth: 0,
    validatorUrl: null,
    persistAuthorization: false,
  });
});
