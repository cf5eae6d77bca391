// Swagger UI for our own OpenAPI document. It sends no request to any other host.
window.addEventListener("load", () => {
  window.SwaggerUIBundle({
    url: document.getElementById("interface").dataset.schema,
    dom_id: "#interface",
    deepLinking: true,
    // The list of schemas is three times as long as that of the requests, so it starts folded.
    defaultModelsExpandDepth: 0,
    validatorUrl: null,
    persistAuthorization: false,
  });
});
