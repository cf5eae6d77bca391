// Show the node's OpenAPI document in Swagger UI, without sending requests to any other host.

// Swagger UI shows a response only when it's complete, so it would wait forever for an event stream.
function refuseEndlessStream(request) {
  if (request.method !== "GET" || request.headers.accept !== "text/event-stream") return request;
  const why = "This endpoint streams events without end, so it can't be tried here. Run the curl command above instead.";
  return { ...request, curlOptions: ["-N"], userFetch: () => Promise.reject(new Error(why)) };
}

window.addEventListener("load", () => {
  window.SwaggerUIBundle({
    url: document.getElementById("interface").dataset.schema,
    dom_id: "#interface",
    deepLinking: true,
    // Collapse the list of schemas, because it's three times as long as the list of endpoints.
    defaultModelsExpandDepth: 0,
    requestInterceptor: refuseEndlessStream,
    validatorUrl: null,
    persistAuthorization: false,
  });
});
